/**
 * Starts a server on its host, even if a dead server left its pid file there, or a supervisor starts it at the same
 * time.
 */
import { CommandFailed, formatOutput, MigrationError } from "../../engine/errors";
import type { Observation } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import { isListening } from "../../host/sockets";
import { formatAnswer, runs } from "../protocol/srvr";
import { enableServer, enableWhileClosed } from "./disable";
import type { Server, StartOptions } from "./ensemble";
import { AWAIT_PORT, awaitStopCommand } from "./stop-server";
import { buildStartScript, requireSuspended } from "./expiry";
import { listFiles } from "./data/judge-files";
import { RELAY_OUTPUT } from "./relay-output";
import { SAFE_PATHS } from "../../host/safe-paths";

const START_TIMEOUT_MS = 60_000;

export async function startServer(
  server: Server,
  { follows, suspendsExpiry }: StartOptions = {},
): Promise<void> {
  const { host, endpoint, ensemble } = server;
  const commands = ensemble.commandsOn(server.name);
  await Promise.all([
    follows ? enableWhileClosed(endpoint, ensemble) : enableServer(host, ensemble),
    awaitStopCommand(endpoint),
  ]);
  if ((await observeStarted(server)).done) return;
  const own = buildStartScript(commands, suspendsExpiry ? "suspended" : "normal");
  const start = `${FORGET_DEAD}\n${AWAIT_PORT}\nawait_port "$2"\n${RELAY_OUTPUT}\nstart_server() {\n${own}\n}\nrelay_output start_server`;
  let failed: Error | undefined;
  const command = host
    .command(start, [ensemble.dataDir, String(endpoint.port)], { timeoutMs: START_TIMEOUT_MS })
    .catch((failure: Error) => unlessStarted(server, failure))
    .catch((failure: Error) => void (failed = failure));
  // We check while the command still runs, because zkServer.sh sleeps for a second. If it fails, we stop waiting.
  const look = async () => {
    if (failed) throw failed;
    const answer = await server.status();
    return { done: runs({ answer }), found: formatAnswer(answer), mayLoad: answer.kind === "late" };
  };
  let observation = await waitFor(look, { timeoutMs: START_TIMEOUT_MS });
  // A server opens its port first, and answers once it has loaded its data.
  const loadMs = observation.mayLoad ? await loadTimeOf(server) : 0;
  if (loadMs > 0) observation = await waitFor(look, { timeoutMs: loadMs });
  const result = await command;
  if (!observation.done) {
    throw new MigrationError(
      "server-start-timeout",
      `${host.name}: ${observation.found} ${Math.round((START_TIMEOUT_MS + loadMs) / 1000)} s after "${commands.start}". Check the server's log, and with systemd its journalctl. The command printed: ${formatOutput(result?.stdout ?? "")}`,
    );
  }
  if (suspendsExpiry) await requireSuspended(server);
}

/** 1 MB a second. Three servers that shared two cores were ten times as fast. */
const LOADS_BYTES_PER_MS = 1000;

async function loadTimeOf({ host, ensemble }: Server): Promise<number> {
  const { snapshots } = await listFiles(host, ensemble);
  return Math.max(0, ...snapshots.map(({ bytes }) => bytes)) / LOADS_BYTES_PER_MS;
}

/** If a supervisor was faster, the start command fails although the server runs. */
async function unlessStarted({ name, host, endpoint, ensemble }: Server, failure: Error): Promise<void> {
  const { dataDir } = ensemble;
  const { start } = ensemble.commandsOn(name);
  const hasStarted = async () => {
    const { stdout } = await host.script(`${RUNS}\n! runs "$1" || echo yes`, [dataDir]);
    return stdout.trim() === "yes" || (await isListening(endpoint));
  };
  if (!(failure instanceof CommandFailed)) throw failure;
  if (await hasStarted()) return;
  throw new MigrationError(
    "server-start-failed",
    `${host.name}: "${start}" ended with exit code ${failure.exitCode}, and no server runs. Check the server's log. The command printed: ${formatOutput(failure.output)}`,
    { cause: failure },
  );
}

/** For scripts: `runs DATA_DIR` tells whether the pid file of zkServer.sh names a running server. */
const RUNS = `runs() {
  tr '\\0' ' ' 2>/dev/null < "/proc/$(cat "$1/zookeeper_server.pid" 2>/dev/null)/cmdline" | grep -q "[Q]uorumPeerMain"
} 2>/dev/null`;

/**
 * Removes the pid file of a dead server. After a power cut, another process may have that pid, and zkServer.sh takes it
 * for the server ("already running", exit code 1). $1 dataDir.
 */
const FORGET_DEAD = `
${SAFE_PATHS}
${RUNS}
[ ! -s "$1/zookeeper_server.pid" ] || runs "$1" || remove_path "$1/zookeeper_server.pid"`;

export async function observeStarted(server: Server): Promise<Observation<never>> {
  const answer = await server.status();
  return { done: runs({ answer }), found: formatAnswer(answer) };
}
