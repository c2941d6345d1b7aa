/**
 * Starts and stops a Pegasus meta server ("meta") with the user's commands.
 *
 * A meta must not stay down because this program has died. So the user's commands are run by a *restart command* on the
 * meta's host, which outlives the SSH connection (`restart-command.ts`). It has one of three tasks:
 *
 * - `start` and `stop and start` run to their end without further contact.
 * - `stop and wait` stops the meta, and then waits for signals. This program keeps the meta down by sending `hold` every
 *   second, and ends the wait with `go` (start the meta) or `cancel` (leave it stopped). If the signals cease for five
 *   seconds, the restart command starts the meta by itself. That is called an *auto-restart*.
 *
 * A meta that must not auto-restart is stopped directly, without a restart command.
 */
import { setTimeout as pause } from "node:timers/promises";
import type { Observation } from "../../engine/step";
import type { Host } from "../../host/contract";
import { getMigrationDirectory } from "../../journal/state-directory";
import { observePortFree, stopServer } from "../../zookeeper/server/stop-server";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { readZooKeeperSettings } from "./config";
import * as restart from "./restart-command";
import { parseRestartReply, restartFailedError, type RestartReply } from "./restart-reply";

const HOLD_INTERVAL_MS = 1000;
const RESTART_EXEC_OPTIONS = { timeoutMs: (restart.MAX_RUN_SECONDS + 30) * 1000 };

export interface MetaService {
  readonly port: number;
  /** Path of config.ini. */
  readonly path: string;
  /** The user's commands. */
  readonly start: string;
  readonly stop: string;
  /** Whether the host starts the stopped meta again if this program falls silent. @default false */
  readonly autoRestarts?: boolean;
}

/** A meta server on its host. */
export interface Meta<Args = MetaService> {
  readonly runtime: Pick<RuntimeContext, "migration" | "ending">;
  readonly host: Host;
  readonly args: Args;
}

type MetaAtPort = Meta<Pick<MetaService, "port">>;

/** Starts the meta unless it runs, and waits until it listens. @throws MigrationError when the start fails */
export async function startService(meta: Meta): Promise<void> {
  // If a restart command is waiting, the signal makes it start the meta, and the reply is the result of that start.
  const reply = await sendSignal(meta, "go");
  if (reply.kind === "failed") throw restartFailedError(meta.host.name, meta.args, reply);
  if (reply.kind !== "no command") return;

  const { done: isPortFree } = await observePortFree({ host: meta.host, port: meta.args.port });
  if (isPortFree) await launchRestartCommand(meta, "start");
}

/**
 * Stops and starts the meta, and waits until it listens.
 * @throws MigrationError if the stop or the start fails
 */
export async function restartService(meta: Meta): Promise<void> {
  await sendSignal(meta, "cancel");
  await launchRestartCommand(meta, "stop and start");
}

/**
 * Stops the meta and waits until its process has exited. With `autoRestarts`, call {@link observeStoppedAndBlockRestart}
 * immediately afterwards: it begins to send `hold`, without which the meta is started again after five seconds.
 * @throws MigrationError if the process does not exit
 */
export async function stopService(meta: Meta): Promise<void> {
  const { host, args } = meta;
  await sendSignal(meta, "cancel");
  if (args.autoRestarts) return launchRestartCommand(meta, "stop and wait");

  await stopServer({ host, port: args.port }, args.stop, {
    seconds: restart.STOP_TIMEOUT_SECONDS,
    detach: true,
  });
  // Forget any earlier auto-restart. A new restart command does the same, because it begins with an empty directory.
  await host.exec(restart.removeRestartDirectory, { directory: getRestartDirectory(meta) });
}

/**
 * Observes whether the meta is stopped. A waiting restart command could make that answer wrong a moment later, so the
 * command is first held until this operation ends or, if the meta must not auto-restart, cancelled. If the command is
 * already starting the meta, both signals return only once that start has ended.
 */
export async function observeStoppedAndBlockRestart(meta: Meta): Promise<Observation<never>> {
  const { host, args } = meta;
  if (args.autoRestarts) await holdRestart(meta);
  else await sendSignal(meta, "cancel");
  return observePortFree({ host, port: args.port });
}

async function holdRestart(meta: Meta): Promise<void> {
  const reply = await sendSignal(meta, "hold");
  if (reply.kind === "waiting") void keepRenewingHold(meta);
}

/** Runs in the background, until the operation ends or the restart command no longer waits. */
async function keepRenewingHold(meta: Meta): Promise<void> {
  try {
    for (;;) {
      await pause(HOLD_INTERVAL_MS, undefined, { ref: false });
      if (meta.runtime.ending.aborted) return;
      // `hold again` is like `hold`, but does not wait for an acknowledgement.
      const reply = await sendSignal(meta, "hold again");
      if (reply.kind !== "waiting") return;
    }
  } catch {
    // Ignore the error and stop holding. The host then restarts the meta, and the next observation detects that or
    // reports the host as unreachable.
  }
}

/** Whether a restart command is running on the meta's host. The signal `look` only asks, and changes nothing. */
export async function hasPendingRestart(meta: MetaAtPort): Promise<boolean> {
  const reply = await sendSignal(meta, "look");
  return reply.kind !== "no command";
}

/**
 * Returns the `hosts_list` with which the host auto-restarted the meta, which may have exited again since. Returns
 * undefined if no auto-restart has happened since the last explicit stop or start.
 */
export async function readAutoRestartHostsList(meta: MetaAtPort): Promise<string | undefined> {
  const config = await meta.host.readFile(`${getRestartDirectory(meta)}/${restart.AUTO_RESTART_CONFIG_FILE}`);
  return config && readZooKeeperSettings(config).hostsList;
}

/** Returns once the restart command has ended, or is waiting. @throws MigrationError if its stop or start fails */
async function launchRestartCommand(meta: Meta, task: restart.Task): Promise<void> {
  const directory = getRestartDirectory(meta);
  const restartScript = restart.renderRestartScript(directory, task, meta.args);
  const output = await meta.host.exec(
    restart.launchRestart,
    { directory, restartScript },
    RESTART_EXEC_OPTIONS,
  );
  const reply = parseRestartReply(output);
  if (reply.kind === "failed") throw restartFailedError(meta.host.name, meta.args, reply);
}

async function sendSignal(meta: MetaAtPort, word: restart.Signal): Promise<RestartReply> {
  const directory = getRestartDirectory(meta);
  const output = await meta.host.exec(restart.signalRestart, { directory, word }, RESTART_EXEC_OPTIONS);
  return parseRestartReply(output);
}

/** The port may come from a forged journal, so it is coerced to an integer before it goes into a path. */
function getRestartDirectory({ runtime, args }: MetaAtPort): string {
  return `${getMigrationDirectory(runtime.migration)}/meta-${Math.trunc(args.port)}`;
}
