/**
 * Stops a server on its host. It is stopped when its process is gone, not when `zkServer.sh stop` prints STOPPED. That
 * script sends a signal, waits for a second and prints without looking.
 */
import { MigrationError } from "../../engine/errors";
import type { Observation } from "../../engine/step";
import type { Endpoint, Host } from "../../host/contract";
import { listenersOn, SOCKETS } from "../../host/sockets";
import { SERVERS, type ServerPort } from "../discovery/process";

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
  /**
   * Whether to return as soon as the process is gone, while the stop command may still run. Meant for the write pause.
   * Whoever starts the server again must first wait for that command: see {@link awaitStopCommand}.
   *
   * @default false
   */
  readonly detach?: boolean;
}

/**
 * Stops the server, and waits until every process that listened is gone and the stop command has ended. The command is
 * terminated after `seconds`. Its exit code alone is no failure, since many commands fail on a server that was killed.
 *
 * @throws MigrationError with the command's output and exit code, if a process is left
 */
export async function stopServer(
  { host, port, containedWith = "" }: ServerPort,
  command: string,
  { seconds = STOP_SECONDS, kill = false, detach = false }: How = {},
): Promise<void> {
  const args = [
    String(port),
    command,
    String(seconds),
    kill ? "kill" : "",
    containedWith,
    detach ? "detach" : "",
  ];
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
 * Waits for a stop command that {@link stopServer} has left running, which would otherwise stop the next server.
 * @throws MigrationError if the command outlives its own time limit
 */
export async function awaitStopCommand({ host, port }: Endpoint<Host>): Promise<void> {
  const { stdout } = await host.script(
    `${AWAIT_STOP_COMMAND}\nawait_stop_command "$1" || echo running`,
    [String(port)],
    { timeoutMs: (STOP_SECONDS + 30) * 1000 },
  );
  if (stdout.trim() !== "running") return;
  throw new MigrationError(
    "stop-command-still-runs",
    `${host.name}: found the stop command of the server on port ${port} still running; expected it to end within ` +
      `${STOP_SECONDS} s. The server was not started, because that command could stop it again. End the command on that host, ` +
      "and run the same command again.",
  );
}

/** Each detached stop command holds a lock on a file `stop-PORT.PID` in this folder for as long as it runs. */
const LOCK_FOLDER = "/run/pulumi-zookeeper";

/**
 * $1 port $2 the stop command $3 seconds $4 whether to kill it first $5 the folder of a server in a container $6 whether
 * to detach the command. Prints nothing if every process that listened is gone. Otherwise it prints which are left, and
 * the output of the command.
 *
 * We watch the processes and not the command. zkServer.sh sleeps for a second and ends with 0 whatever happened, and
 * nobody can write during that second. A login that cannot create the lock file waits for the command instead.
 *
 * The command is passed on standard input, so that a `pkill -f` in it does not match its own shell.
 */
export const STOP_SERVER = `
${SERVERS}
pids=$(servers "$1" "$5") || exit 1
[ -n "$pids" ] || exit 0
# shellcheck disable=SC2086 # one word for each process
[ -z "$4" ] || kill -KILL $pids
said=$(mktemp)
lock=${LOCK_FOLDER}/stop-$1.$$
if [ -n "$6" ] && (umask 022 && mkdir -p ${LOCK_FOLDER} && umask 077 && : > "$lock") 2>/dev/null; then
  exec 7< "$lock"
  flock 7 || { rm -f "$lock"; lock=; }
else
  lock=
fi
(
  printf %s "$2" | timeout -k 3 "$3" sh -c 'exec 7<&-; eval "$(cat)" < /dev/null' || echo "exit code $?"
  [ -z "$lock" ] || rm -f "$lock"
) > "$said" 2>&1 < /dev/null &
stop_command=$!
exec 7<&-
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
[ -n "$lock" ] || wait $stop_command
[ -z "$left" ] || { echo "pid$left"; cat "$said"; }
rm -f "$said"`;

/** For scripts: `await_stop_command PORT` waits until no detached stop command runs, and fails if one does not end. */
export const AWAIT_STOP_COMMAND = `
await_stop_command() {
  for lock in ${LOCK_FOLDER}/stop-"$1".*; do
    # The command removes the file when it ends.
    (flock -w ${STOP_SECONDS + 10} 7) 2>/dev/null 7< "$lock" || [ ! -e "$lock" ] || return 1
  done
}`;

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
