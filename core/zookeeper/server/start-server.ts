/**
 * Starts a server on its host, even if a dead server has left a pid file behind or a supervisor starts the server at
 * the same time.
 */
import { CommandFailed, formatOutputTail, MigrationError, Refusal } from "../../engine/errors";
import { advise, repair, SAME_COMMAND, type Advice } from "../../engine/remedy";
import type { Observation } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import { defineScript } from "../../host/script";
import { isListening } from "../../host/sockets";
import { formatExpiryFlag } from "../config/expiry-flag";
import { type Commands } from "../config/supervisor-schema";
import { formatAnswer, isProcessUp } from "../protocol/srvr";
import { enableForStart, openToClients } from "./closed";
import type { Server } from "./ensemble";
import { requireExpirySuspended } from "./expiry";
import { releaseFence } from "./fence/fence";
import { measureJoinTimeoutMs } from "./join-time";
import { findPeerNameProblem } from "./peer-names";
import type { StartOptions } from "./server-options";
import { StartWatch } from "./start-watch";
import { awaitStopCommand } from "./stop-server";

const START_TIMEOUT_MS = 60_000;

/** Returns the output of the start command. */
export const startScript = defineScript<{
  dataDir: string;
  port: number;
  startCommand: string;
  systemdUnit?: string;
  expiryFlag?: string;
}>(__dirname, "scripts/start.sh", { runsUserCommand: true }).returning(({ stdout }) => stdout);

export const checkPidFileScript = defineScript<{ dataDir: string }>(
  __dirname,
  "scripts/check-pid-file.sh",
).returning((output) => ({ isRunning: output.has("running") }));

/** Implements `Server.start`. */
export async function startServer(server: Server, options: StartOptions = {}): Promise<void> {
  const { endpoint, ensemble } = server;
  const commands = ensemble.getCommands(server.name);
  // The names of the peers are checked before anything else, because a supervisor may start the server as soon as it
  // can start. A server that is running already is not refused, since it only has to be continued.
  const problem = await findPeerNameProblem(server);
  if (problem && !(await isListening(endpoint))) throw new Refusal([problem]);

  // Undo what a move may have done to this server: suspended its process, or kept it from starting.
  await releaseFence(endpoint);
  const [isClosed] = await Promise.all([enableForStart(server), awaitStopCommand(endpoint)]);
  // A closed server is one that a firewall rule keeps clients out of (`closed.ts`).
  if (isClosed && options.opens) await openToClients(server);
  if ((await observeStarted(server)).done) return;

  await launchAndAwaitAnswer(server, commands, options);
  if (options.suspendsExpiry) await requireExpirySuspended(server);
}

/** Whether the server answers `srvr`, with or without a quorum. */
export async function observeStarted(server: Server): Promise<Observation<never>> {
  const answer = await server.status();
  return { done: isProcessUp({ answer }), found: formatAnswer(answer) };
}

/** Polls the server while its start command is still running, because zkServer.sh sleeps for a second. */
async function launchAndAwaitAnswer(
  server: Server,
  { start, systemdUnit }: Commands,
  { suspendsExpiry, timeoutMs = Infinity }: StartOptions,
): Promise<void> {
  const { host, endpoint, ensemble } = server;
  const expiryFlag = suspendsExpiry ? formatExpiryFlag() : undefined;
  const params = {
    dataDir: ensemble.dataDir,
    port: endpoint.port,
    startCommand: start,
    systemdUnit,
    expiryFlag,
  };
  const watch = new StartWatch(server);
  const command = new BackgroundCommand(
    host
      .exec(startScript, params, { timeoutMs: START_TIMEOUT_MS })
      .catch((failure: Error) => rethrowUnlessStarted(server, failure, watch)),
  );
  const observe = () => pollStartingServer(server, command, watch);

  const startTimeoutMs = Math.min(START_TIMEOUT_MS, timeoutMs);
  let observation = await waitFor(observe, { timeoutMs: startTimeoutMs });
  let loadTimeoutMs = 0;
  // If the port is open but silent, the server may still be loading its data, so wait longer.
  if (observation.mayBeLoading) {
    const totalTimeoutMs = Math.min(await measureJoinTimeoutMs(ensemble), timeoutMs);
    loadTimeoutMs = totalTimeoutMs - startTimeoutMs;
    if (loadTimeoutMs > 0) observation = await waitFor(observe, { timeoutMs: loadTimeoutMs });
  }

  const output = await command.output;
  if (observation.done) return;
  const seconds = Math.round((startTimeoutMs + loadTimeoutMs) / 1000);
  throw new MigrationError(
    "server-start-timeout",
    `${host.name}: ZooKeeper has not come up on its client port: ${observation.found} ${seconds} s after "${start}". ` +
      "Check the server's log, and with systemd its journalctl. Fix the cause, and run the same command again. " +
      `The command printed: ${formatOutputTail(output)}${await watch.quoteLog()}`,
  );
}

/** A command whose progress can be checked without waiting for it. */
class BackgroundCommand {
  status: { kind: "running" } | { kind: "returned" } | { kind: "failed"; error: Error } = { kind: "running" };
  /** Resolves when the command has ended, with an empty text if it has failed. */
  readonly output: Promise<string>;

  constructor(execution: Promise<string | void>) {
    this.output = execution.then(
      (output) => {
        this.status = { kind: "returned" };
        return output ?? "";
      },
      (error: Error) => {
        this.status = { kind: "failed", error };
        return "";
      },
    );
  }
}

/** @throws to end the wait, if the start command has failed or the server has exited */
async function pollStartingServer(server: Server, command: BackgroundCommand, watch: StartWatch) {
  if (command.status.kind === "failed") throw command.status.error;
  const answer = await server.status();
  const done = isProcessUp({ answer });
  // An exit is looked for only after the start command has returned. If the command fails, its own error says more. And
  // until it has removed a stale pid file, that file would look like an exit.
  if (!done && command.status.kind === "returned" && (await watch.hasExited()))
    throw await createExitError(server, watch);
  return { done, found: formatAnswer(answer), mayBeLoading: answer.kind === "late" };
}

/** Ignores a failed start command if the server is running anyway, because a supervisor started it first. */
async function rethrowUnlessStarted(
  { name, host, endpoint, ensemble }: Server,
  failure: Error,
  watch: StartWatch,
): Promise<void> {
  const { dataDir } = ensemble;
  const { start } = ensemble.getCommands(name);
  if (!(failure instanceof CommandFailed)) throw failure;
  const { isRunning } = await host.query(checkPidFileScript, { dataDir });
  if (isRunning || (await isListening(endpoint))) return;
  throw new MigrationError(
    "server-start-failed",
    `${host.name}: "${start}" ended with exit code ${failure.exitCode}, and no server runs. The command printed: ${formatOutputTail(failure.output)}${await watch.quoteLog()}`,
    { cause: failure, advice: adviseAfterFailedStart(name) },
  );
}

async function createExitError({ name, ensemble }: Server, watch: StartWatch): Promise<MigrationError> {
  return new MigrationError(
    "server-exited-at-start",
    `${name}: ZooKeeper has exited right after "${ensemble.getCommands(name).start}".${await watch.quoteLog()}`,
    { advice: adviseAfterFailedStart(name) },
  );
}

function adviseAfterFailedStart(name: string): Advice {
  return advise`${"\n"}Check the server's log, ${repair([name], "fix the cause")}, and run ${SAME_COMMAND} again.`;
}
