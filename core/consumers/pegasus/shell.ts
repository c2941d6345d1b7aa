/**
 * Asks a Pegasus cluster through its shell.
 *
 * The shell picks a meta of its `--cluster` at random, up to three times. If it picks a stopped one, it can hang until
 * its time-out: with every meta stopped, an answer took 31 to 75 s on a real cluster, longer than the replica servers'
 * lease. So the shell is only given the metas that run, and is not started if there are none. After a time-out the
 * question is repeated.
 *
 * The command is sent on standard input. Only the text of the answer counts: the shell always ends with exit code 0.
 * HTTP under `/meta/` is never used, since a meta that is still starting would crash.
 */
import { setTimeout as pause } from "node:timers/promises";
import { namesOf } from "../../arguments/hosts";
import { CommandFailed, HostUnreachable, UnknownHost } from "../../engine/errors";
import type { Host, RunResult } from "../../host/contract";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { ping } from "../../host/reachable";
import { defineScript, renderCommand } from "../../host/script";
import type { PegasusArgs } from "./args";
import type { ShellAnswer } from "./read/answer";
import { readShell, type Reader } from "./read/shell";
import { thatMayAnswer } from "./running";

/** Where the shell is run: on a host, or on the operator's machine if `on` is absent. */
export interface ShellPlace {
  readonly run: string;
  readonly on?: string;
  /** Other hosts that it can be run on; none if the user has chosen the place. */
  readonly others?: readonly string[];
  /** The cluster's metas. */
  readonly metas: readonly AskedMeta[];
}

export interface AskedMeta {
  /** Name of its host. */
  readonly name: string;
  readonly port: number;
  /** The names that `--cluster` may use for it, as `host:port`. */
  readonly names: readonly string[];
}

/**
 * A shell that is given as a string runs on a meta's host. We list them all, since one may die during the plan.
 * @param first the one to try first
 */
export function placeOf(
  { shell, metas: hosts }: PegasusArgs,
  metas: readonly AskedMeta[],
  first?: string,
): ShellPlace {
  if (typeof shell !== "string") return { ...shell, metas };
  const [on, ...others] = namesOf(hosts).sort((a, b) => Number(b === first) - Number(a === first));
  return { run: shell, on, others, metas };
}

/**
 * Enough for three commands that each pick a stopped meta three times and hang for 10 s each time. This can happen if a
 * user's script hides its `--cluster` from us.
 */
const ANSWER_WITHIN_SECONDS = 100;
const TRIES = 5;
const AGAIN_AFTER_MS = 300;
/** The shell has picked a meta that is stopped, or still starting: ask again. */
const NO_VERDICT = ["ERR_TIMEOUT", "ERR_NETWORK_FAILURE", "ERR_HANDLER_NOT_FOUND"];

interface Question<T> {
  /** One line, or several if `read` can tell their answers apart. `use TABLE` applies to the lines after it. */
  readonly command: string;
  readonly read: Reader<T>;
  /** @default 100 */
  readonly timeoutSeconds?: number;
  /** Content of a file that the command reads, under the name `FILE`. It is removed afterwards. */
  readonly file?: string;
  /** The host of the only meta to ask. A backup passes the question on to the leader. @default any meta that runs */
  readonly through?: string;
}

/**
 * Asks again if a meta did not answer. Only for commands that may be repeated.
 * @throws HostUnreachable when the shell can run on no host, or the connection is lost. Whatever the shell prints is an
 * answer
 */
export async function askShell<T>(
  runtime: RuntimeContext,
  place: ShellPlace,
  question: Question<T>,
): Promise<ShellAnswer<T>> {
  for (let tried = 1; ; tried++) {
    const answer = await askShellOnce(runtime, place, question);
    const isVerdict =
      answer.ok || answer.failure.kind !== "server-error" || !NO_VERDICT.includes(answer.failure.code);
    if (isVerdict || tried === TRIES) return answer;
    await pause(AGAIN_AFTER_MS);
  }
}

export async function askShellOnce<T>(
  runtime: RuntimeContext,
  place: ShellPlace,
  question: Question<T>,
): Promise<ShellAnswer<T>> {
  const { metas } = place;
  const wanted = metas.filter(({ name }) => question.through === undefined || name === question.through);
  const asked = await thatMayAnswer(runtime, wanted);
  if (asked.length === 0) return { ok: false, failure: { kind: "nobody-to-ask" } };
  const shellCommand = withoutMetas(
    place.run,
    metas.filter((meta) => !asked.includes(meta)),
  );
  const { command: input, file, timeoutSeconds = ANSWER_WITHIN_SECONDS } = question;
  const params = { shellCommand, input, hasFile: file !== undefined, fileContent: file };
  return readShell(await runScript(runtime, place, { params, timeoutSeconds }), question.read);
}

interface ShellParams {
  readonly shellCommand: string;
  readonly input: string;
  readonly hasFile: boolean;
  readonly fileContent?: string;
}

export const runShell = defineScript<ShellParams>(__dirname, "scripts/run-shell.sh", {
  runsUserCommand: true,
}).returning<RunResult>(({ code, stdout, stderr }) => ({ code, stdout, stderr }));

const CLUSTER = /(--cluster(?:=|\s+)["']?)([\w.,:[\]-]+)/g;

/** The command without these metas in its `--cluster`. Unchanged if it has no such list, or the list would be empty. */
export function withoutMetas(run: string, metas: readonly Pick<AskedMeta, "names">[]): string {
  const gone = new Set(metas.flatMap(({ names }) => names));
  return run.replace(CLUSTER, (whole, option: string, list: string) => {
    const left = list.split(",").filter((meta) => !gone.has(meta));
    return left.length === 0 ? whole : `${option}${left.join(",")}`;
  });
}

async function runScript(
  runtime: RuntimeContext,
  place: ShellPlace,
  { params, timeoutSeconds }: { readonly params: ShellParams; readonly timeoutSeconds: number },
): Promise<RunResult> {
  if (place.on !== undefined) {
    const host = await firstOf(runtime, [place.on, ...(place.others ?? [])]);
    return host.exec(runShell, params, { accept: "any", timeoutMs: timeoutSeconds * 1000 });
  }
  try {
    return await runtime.command({ run: renderCommand(runShell, params), timeoutSeconds });
  } catch (error) {
    // As on a host, the shell's output says why it ended.
    if (error instanceof CommandFailed) return { code: error.exitCode, stdout: error.output, stderr: "" };
    throw error;
  }
}

/**
 * The first host that can be reached. If its connection is lost later, the command is not run again on the next host:
 * Pegasus may have received it.
 * @throws HostUnreachable if no host can be reached, or none is declared any more
 */
async function firstOf(runtime: RuntimeContext, names: readonly string[]): Promise<Host> {
  const found: string[] = [];
  for (const name of names) {
    try {
      const host = runtime.host(name);
      await host.exec(ping, {});
      return host;
    } catch (error) {
      if (error instanceof UnknownHost) found.push(`${name}: removed from the arguments`);
      else if (error instanceof HostUnreachable) found.push(`${name}: ${error.reason}`);
      else throw error;
    }
  }
  throw new HostUnreachable(names.join(", "), {
    code: "pegasus-shell-unreachable",
    reason: `cannot run Pegasus's shell on any host (${found.join("; ")}); expected one that accepts the login and runs it`,
    fix: "Bring one of them back, or declare it again, and run the same command again.",
  });
}
