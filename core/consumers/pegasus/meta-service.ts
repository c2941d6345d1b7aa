/**
 * Starts and stops a meta server with the user's own commands.
 *
 * Whatever ends with a start is one detached command on the meta's host (`restart-command.ts`), so it does not depend
 * on this program. The last meta of a `copy` is stopped by such a command too. That one waits between stop and start for
 * as long as we keep telling it to.
 */
import { setTimeout as pause } from "node:timers/promises";
import { MigrationError, type Problem, formatOutput } from "../../engine/errors";
import type { Observation } from "../../engine/step";
import { folderOf } from "../../journal/folder";
import type { Host } from "../../host/contract";
import { defineScript } from "../../host/script";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { isFree, stopServer } from "../../zookeeper/server/stop-server";
import { readSettings } from "./config";
import * as restart from "./restart-command";

/**
 * Time within which a meta must lead. It is longer than the session time-out of the largest clusters, since the lock
 * node of a killed meta lives that long.
 */
export const LEAD_TIMEOUT_MS = 120_000;
const HOLD_EVERY_MS = 1000;
const UNTIL_IT_ENDS = { timeoutMs: (restart.LONGEST_SECONDS + 30) * 1000 };

export interface MetaService {
  readonly port: number;
  /** Path of config.ini. */
  readonly path: string;
  /** The user's commands. */
  readonly start: string;
  readonly stop: string;
  /** Whether its host starts it again if this program is lost while it is stopped. @default false */
  readonly comesBack?: boolean;
}

/** A meta server on its host. */
export interface Meta<Args = MetaService> {
  readonly runtime: Pick<RuntimeContext, "migration" | "ending">;
  readonly host: Host;
  readonly args: Args;
}

type MetaAtPort = Meta<Pick<MetaService, "port">>;

/** For the reviewer, after the stop command of a meta that {@link MetaService.comesBack}. */
export const COMES_BACK = `its host starts it again if this program is silent for ${restart.PATIENCE_SECONDS} s`;

export const findMissingTools = defineScript<{ args: readonly string[] }>(
  __dirname,
  "scripts/find-missing-tools.sh",
).returning(({ stdout }) => stdout.split("\n").filter(Boolean));

/** Looks for the programs that a start, and the look at a process, need on the host. */
export async function checkTools(host: Host): Promise<Problem[]> {
  const missing = await host.query(findMissingTools, { args: ["setsid", "flock", "timeout", "getconf"] });
  if (missing.length === 0) return [];
  return [
    {
      code: "pegasus-tools-missing",
      where: host.name,
      found: `no ${missing.join(", ")}`,
      expected: "the programs with which the meta server is restarted and checked",
      fix: "Install util-linux, coreutils and the C library's tools there.",
    },
  ];
}

/**
 * Whether the meta is stopped, and stays so. A start that is under way is awaited first. One that still waits is held
 * back until this operation ends if the meta `comesBack`, and is cancelled otherwise.
 */
export async function keepStopped(meta: Meta): Promise<Observation<never>> {
  const { host, args } = meta;
  if (!args.comesBack) await tell(meta, "cancel");
  else if ((await tell(meta, "hold")) === "waits") void keepHolding(meta);
  return isFree({ host, port: args.port });
}

/**
 * Ends the meta and waits until its process is gone. Call {@link keepStopped} right after it.
 * @throws MigrationError when it does not end
 */
export async function stopService(meta: Meta): Promise<void> {
  const { host, args } = meta;
  await tell(meta, "cancel");
  if (args.comesBack) return launch(meta, "stop and wait");
  await stopServer({ host, port: args.port }, args.stop, { seconds: restart.STOP_SECONDS, detach: true });
  await host.exec(restart.removeRestartFolder, { folder: folderFor(meta) });
}

/** Starts the meta unless it runs, and waits until it listens. @throws MigrationError when the start fails */
export async function startService(meta: Meta): Promise<void> {
  const said = await tell(meta, "go");
  if (said !== "none") throwFailure(meta, said);
  else if ((await isFree({ host: meta.host, port: meta.args.port })).done) await launch(meta, "start");
}

/** Stops and starts the meta, and waits until it listens. @throws MigrationError when one of the two fails */
export async function restartService(meta: Meta): Promise<void> {
  await tell(meta, "cancel");
  await launch(meta, "stop and start");
}

/** Whether its host is about to start the meta. Changes nothing. */
export async function isComingBack(meta: MetaAtPort): Promise<boolean> {
  return (await tell(meta, "look")) !== "none";
}

/**
 * The `hosts_list` with which its host has started the meta because this program was silent. It may have ended since.
 * Undefined if that has not happened since we last stopped or started it.
 */
export async function readCameBackWith(meta: MetaAtPort): Promise<string | undefined> {
  const config = await meta.host.readFile(`${folderFor(meta)}/${restart.CAME_BACK_WITH}`);
  return config && readSettings(config).hostsList;
}

async function keepHolding(meta: Meta): Promise<void> {
  try {
    do await pause(HOLD_EVERY_MS, undefined, { ref: false });
    while (!meta.runtime.ending.aborted && (await tell(meta, "hold again")) === "waits");
  } catch {
    // The host no longer hears us, so it starts the meta. The next look finds that, or reports the host.
  }
}

async function launch(meta: Meta, task: restart.Task): Promise<void> {
  const folder = folderFor(meta);
  const restartScript = restart.renderRestart(folder, task, meta.args);
  throwFailure(meta, await meta.host.exec(restart.launchRestart, { folder, restartScript }, UNTIL_IT_ENDS));
}

function tell(meta: MetaAtPort, word: restart.Word): Promise<string> {
  return meta.host.exec(restart.signalRestart, { folder: folderFor(meta), word }, UNTIL_IT_ENDS);
}

/** @param said `waits`, or the result of `scripts/restart-meta.sh` */
function throwFailure({ host, args }: Meta, said: string): void {
  const [what = "", ...rest] = said.split("\n");
  const details = rest.join("; ");
  const printed = (lines: readonly string[]) => `It printed: ${formatOutput(lines.join("\n"))}`;
  const failures: Readonly<Record<string, string>> = {
    "not stopped": `still runs ${restart.STOP_SECONDS} s after "${args.stop}": ${details}`,
    "not started": `"${args.start}" ended with exit code ${rest[0]}, expected 0. ${printed(rest.slice(1))}`,
    "too slow": `"${args.start}" did not end within ${restart.START_SECONDS} s. It must leave the server in the background. ${printed(rest)}`,
    "not listening": `nobody listens on ${args.port} ${restart.START_SECONDS} s after "${args.start}". Check its log. ${printed(rest)}`,
  };
  if (what === "waits" || what === "done") return;
  const lost = `the command that stops and starts the meta server has ended without a result (${said}). Something may have killed it. Run the same command again.`;
  throw new MigrationError("pegasus-meta-service-failed", `${host.name}: ${failures[what] ?? lost}`);
}

/** The port may come from a journal, so it is made a number. */
function folderFor({ runtime, args }: MetaAtPort): string {
  return `${folderOf(runtime.migration)}/meta-${Math.trunc(args.port)}`;
}
