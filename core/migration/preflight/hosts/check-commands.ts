/**
 * Finds user commands that cannot run on their hosts. Most commands run while writes are paused, so they are checked
 * before anything is changed, with the login that will run them. The commands themselves are not run: a script on each host
 * only tests what they need, such as their programs and systemd units.
 */
import {
  CommandFailed,
  HostUnreachable,
  MigrationError,
  UnknownHost,
  type Problem,
} from "../../../engine/errors";
import { groupBy } from "../../../engine/group-by";
import { runPrivateTrial } from "../../../engine/observation";
import { runLocally } from "../../../host/local";
import { findReachable } from "../../../host/reachable";
import { defineScript } from "../../../host/script";
import { checkRootPrograms } from "../../../zookeeper/discovery/root-programs";
import type { RuntimeContext } from "../../../zookeeper/steps/definition/runtime";
import type { MigrationArgs } from "../../inputs/args";
import { buildScriptArgs } from "./command-requirements";
import { listDeclaredCommands, type DeclaredCommand } from "./declared-commands";
import { parseShellCommands } from "./parse-shell-commands";

const CHECK_TIMEOUT_SECONDS = 60;

/** Returns the position and the reason of each command that cannot run, or undefined if the check was cut short. */
export const checkCommandsScript = defineScript<{ args: readonly string[] }>(
  __dirname,
  "scripts/check-commands.sh",
  { runsUserCommand: true },
).returning((output) => {
  if (!output.has("complete")) return undefined;
  return output.all("failed").map((failure) => {
    // Such as `2 no program zkServer.sh`.
    const [, index, why = ""] = /^(\d+) (.*)$/.exec(failure) ?? [];
    return { index: Number(index), why };
  });
});

interface FailedCommand extends DeclaredCommand {
  /** What the check has found, such as `no program zkServer.sh`. */
  readonly why: string;
}

export async function checkUserCommands(runtime: RuntimeContext, args: MigrationArgs): Promise<Problem[]> {
  const commands = listDeclaredCommands(args);
  // First refuse the programs that root must not run, because another user could have changed them. The checks below
  // run some of these programs, in order to ask a supervisor whether it knows the server.
  const untrusted = await checkRootPrograms(runtime, commands);
  if (untrusted.length > 0) return untrusted;

  const commandsByHost = groupBy(commands, ({ on }) => on);
  const failuresByHost = await Promise.all(
    commandsByHost.map((group) => checkCommandsOnHost(runtime, group[0].on, group)),
  );
  const wrongVerbs = commands.flatMap(checkServiceVerb);
  return groupIntoProblems([...wrongVerbs, ...failuresByHost.flat()]);
}

/** What is found for every command of a host if the script has given no result although the host is up. */
const UNCHECKED = "that it cannot be checked";

/** @param on the host, or undefined for the machine that runs Pulumi */
async function checkCommandsOnHost(
  runtime: RuntimeContext,
  on: string | undefined,
  commands: readonly DeclaredCommand[],
): Promise<FailedCommand[]> {
  const scriptArgs = buildScriptArgs(commands);
  const failAll = (why: string) => commands.map((command) => ({ ...command, why }));
  try {
    const failures = await runCommandCheckScript(runtime, on, scriptArgs);
    if (!failures) return failAll(UNCHECKED);
    return failures.flatMap(({ index, why }) => {
      const command = commands[index];
      return command ? [{ ...command, why }] : [];
    });
  } catch (error) {
    if (error instanceof UnknownHost) return failAll("no host of the migration");
    if (await hasFailedOnWorkingHost(runtime, on, error)) return failAll(UNCHECKED);
    // Ignore problems with the host itself, such as a failed login, because the host checks report them.
    if (error instanceof MigrationError) return [];
    throw error;
  }
}

/** @param on the host, or undefined for the machine that runs Pulumi */
async function runCommandCheckScript(
  runtime: RuntimeContext,
  on: string | undefined,
  args: readonly string[],
) {
  if (on !== undefined)
    return runPrivateTrial(() =>
      runtime.host(on).exec(checkCommandsScript, { args }, { timeoutMs: CHECK_TIMEOUT_SECONDS * 1000 }),
    );
  const script = checkCommandsScript.render({ args });
  return checkCommandsScript.parse(
    await runLocally(script.text, CHECK_TIMEOUT_SECONDS, { args: script.args }),
  );
}

/** Whether the script itself has failed. If it has given no answer, another request tells whether its host is up. */
async function hasFailedOnWorkingHost(
  runtime: RuntimeContext,
  on: string | undefined,
  error: unknown,
): Promise<boolean> {
  if (error instanceof CommandFailed) return true;
  if (!(error instanceof HostUnreachable) || !on) return false;
  const reachable = await findReachable([runtime.host(on)]);
  return reachable.has(on);
}

/** The verbs that are acceptable in a command, by the name of its argument. */
const VERBS: Readonly<Record<string, readonly string[]>> = {
  start: ["start", "restart"],
  stop: ["stop"],
  restart: ["restart"],
  reload: ["reload", "restart"],
};

const COMMAND_SEPARATOR = /[;&|\n]/;

/** Detects a wrong verb, as in `stop: service zookeeper start`. Compound commands are not checked. */
function checkServiceVerb(command: DeclaredCommand): FailedCommand[] {
  const { argumentName, run } = command;
  if (argumentName === undefined) return [];
  const acceptableVerbs = VERBS[argumentName];
  if (!acceptableVerbs || COMMAND_SEPARATOR.test(run)) return [];
  const words = parseShellCommands(run)[0] ?? [];
  const usedVerbs = words.filter((word) => word === "status" || Object.hasOwn(VERBS, word));
  if (usedVerbs.length === 0 || acceptableVerbs.some((verb) => usedVerbs.includes(verb))) return [];
  return [{ ...command, why: `${usedVerbs.join(" ")} instead of ${argumentName}` }];
}

/** One problem for each command, even if several hosts run it. */
function groupIntoProblems(failures: readonly FailedCommand[]): Problem[] {
  const getKey = ({ where, run, why }: FailedCommand) => JSON.stringify([where, run, why]);
  return groupBy(failures, getKey).map((group) => {
    const [failure] = group;
    const places = group.map(({ on }) => on ?? "this machine");
    return {
      code: "command-cannot-run",
      where: failure.where,
      message: `\`${failure.run}\` cannot run on ${places.join(", ")}: ${failure.why}.`,
      fix: "Correct the command, or install what it needs.",
    };
  });
}
