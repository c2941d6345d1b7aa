/**
 * Stops a server on its host. It is stopped when its process is gone, not when `zkServer.sh stop` prints STOPPED. That
 * script sends a signal, waits for a second and prints without looking.
 */
import { MigrationError } from "../../engine/errors";
import type { Observation } from "../../engine/step";
import type { Endpoint, Host } from "../../transports/contract";
import { listenersOn, SOCKETS } from "../../transports/sockets";
import { SERVERS, type ServerPort } from "../process";

const STOP_SECONDS = 60;

interface How {
  /** How long it may take. @default 60 */
  readonly seconds?: number;
  /**
   * Whether to kill it before the stop command runs, as a power cut does. Then it counts as stopped once it can do
   * nothing any more. The kernel takes longer, up to a second, to free the memory of a large server and its port.
   *
   * @default false
   */
  readonly kill?: boolean;
}

/** Stops the server and waits until every process that listened is gone. */
export async function stopServer(
  { host, port, containedWith = "" }: ServerPort,
  command: string,
  { seconds = STOP_SECONDS, kill = false }: How = {},
): Promise<void> {
  const args = [String(port), command, String(seconds), kill ? "kill" : "", containedWith];
  const { stdout } = await host.command(STOP_SERVER, args, {
    timeoutMs: (seconds + 30) * 1000,
    isBrief: kill,
  });
  if (stdout.trim() === "") return;
  throw new MigrationError(
    "server-still-runs",
    `${host.name}: still runs ${seconds} s after "${command}": ${stdout.trim().replaceAll("\n", "; ")}`,
  );
}

/**
 * $1 port $2 the stop command $3 seconds $4 whether to kill it first $5 the folder of a server in a container. Prints
 * nothing if every process that listened is gone. Otherwise it prints which are left, and the output of the command.
 *
 * We watch the processes and not the command. zkServer.sh sleeps for a second and ends with 0 whatever happened, and
 * nobody can write during that second.
 */
export const STOP_SERVER = `
${SERVERS}
pids=$(servers "$1" "$5") || exit 1
[ -n "$pids" ] || exit 0
# shellcheck disable=SC2086 # one word for each process
[ -z "$4" ] || kill -KILL $pids
said=$(mktemp)
(eval "$2") > "$said" 2>&1 < /dev/null &
tries=$(($3 * 50))
while [ $tries -gt 0 ]; do
  left=
  for pid in $pids; do
    [ ! -d "/proc/$pid" ] || { [ -n "$4" ] && is_ending "$pid"; } || left="$left $pid"
  done
  [ -n "$left" ] || break
  tries=$((tries - 1))
  sleep 0.02
done
[ -z "$left" ] || { echo "pid$left"; cat "$said"; }
rm -f "$said"`;

/** For scripts: `await_port PORT` waits until killed servers have given back their port. */
export const AWAIT_PORT = `
${SOCKETS}
await_port() {
  while [ -n "$(listening "$1")" ] && pids=$(listeners "$1" 2>/dev/null) && [ -z "$pids" ]; do
    sleep 0.02
  done
}`;

/** Only whether a process of the host listens. For a ZooKeeper server, ask `observeStopped`. */
export async function isFree(server: Endpoint<Host>): Promise<Observation<never>> {
  const listeners = await listenersOn(server);
  if (listeners.length === 0) return { done: true, found: `nobody listens on ${server.port}` };
  return {
    done: false,
    found: `pid ${listeners.map(({ pid }) => pid).join(", ")} listens on ${server.port}`,
  };
}
