/**
 * Finds the processes that listen on a port of a host, and the connections to it.
 *
 * It reads /proc/net/tcp and tcp6, which are the same on every Linux. `ss` is not installed everywhere, and its options
 * differ between versions. If something cannot be read, we throw. We never report it as "none".
 */
import { HostUnreachable } from "../engine/errors";
import type { Endpoint, Host } from "./contract";
import { Deadline } from "./deadline";
import { dialWithin } from "./dial-within";
import { firstAndRest, look, type Found } from "./look";

/** A process that listens on a port. */
export interface Listener {
  readonly pid: number;
  /** Its command line: the program, then its arguments. */
  readonly args: readonly string[];
}

/** One end of a connection. */
export interface End {
  readonly address: string;
  readonly port: number;
}

export interface TcpConnection {
  /** The end on the host that was asked. */
  readonly own: End;
  readonly peer: End;
  /** The user that the socket belongs to. */
  readonly uid: number;
}

/** Whether a process listens on the port, on any address. */
export async function isListening({ host, port }: Endpoint<Host>): Promise<boolean> {
  const { stdout } = await host.script(`${SOCKETS}\nlistening "$1"`, [String(port)]);
  return stdout.trim() !== "";
}

/** The first port from `first` on that no process listens on. */
export async function freePort(host: Host, first: number): Promise<number> {
  let port = first;
  while (await isListening({ host, port })) port++;
  return port;
}

/** The users that the listening sockets on the port belong to. */
export async function listeningUids({ host, port }: Endpoint<Host>): Promise<number[]> {
  const { stdout } = await host.script(`${SOCKETS}\nlistening "$1"`, [String(port)]);
  const lines = stdout.split("\n").filter(Boolean);
  return [...new Set(lines.map((line) => Number(line.split(" ")[3])))];
}

/** Whether the port accepts a connection within that many milliseconds. Nothing is sent. */
export async function accepts(server: Endpoint, timeoutMs: number): Promise<boolean> {
  try {
    const late = () =>
      new HostUnreachable(server.host.name, { code: "port-accepts-too-late", reason: "no answer", fix: "" });
    (await dialWithin(server, new Deadline(timeoutMs), late)).on("error", () => {}).destroy();
    return true;
  } catch (error) {
    if (error instanceof HostUnreachable) return false;
    throw error;
  }
}

/** Every process that listens on the port, on any address. */
export function listenersOn({ host, port }: Endpoint<Host>): Promise<Listener[]> {
  return listenersOnPorts(host, [port]);
}

/** Every process that listens on one of the ports, with that port. */
export async function listenersOnPorts(
  host: Host,
  ports: readonly number[],
): Promise<(Listener & { readonly port: number })[]> {
  return readListeners(await look(host, LISTENERS, { args: ports.map(String) }));
}

/** The processes that a script finds. It leaves their ids in `$pids`. */
export async function listenersBy(host: Host, script: string, args: readonly string[]): Promise<Listener[]> {
  return readListeners(await look(host, `pids=\n${script}\nport=0\n${SAY_PROCESSES}`, { args }));
}

function readListeners(found: Found): (Listener & { readonly port: number })[] {
  const args = found("arg").map(firstAndRest);
  return found("listener").map((line) => {
    const [port, pid] = firstAndRest(line);
    const own = args.filter(([of]) => of === `${port}/${pid}`).map(([, arg]) => arg);
    return { port: Number(port), pid: Number(pid), args: own };
  });
}

/**
 * Established connections. Without a port: all of them.
 * @param pid looks into the network of this process, which may be a container's. @default the host's
 */
export async function connectionsOf(
  host: Host,
  ports: { readonly own?: number; readonly peer?: number } = {},
  pid?: number,
): Promise<TcpConnection[]> {
  const args = [ports.own, ports.peer, pid].map((one) => String(one ?? ""));
  const { stdout } = await host.script(`${SOCKETS}\nsockets ${ESTABLISHED} "$1" "$2" "$3"`, args);
  return readConnections(stdout);
}

/** Established connections of these processes. A process that has ended has none. */
export async function connectionsOfProcesses(host: Host, pids: readonly number[]): Promise<TcpConnection[]> {
  return readConnections((await host.script(OF_PROCESSES, pids.map(String))).stdout);
}

function readConnections(stdout: string): TcpConnection[] {
  return stdout
    .split("\n")
    .filter(Boolean)
    .map((line) => {
      const [own = "", peer = "", , uid] = line.split(" ");
      return { own: readEnd(own), peer: readEnd(peer), uid: Number(uid) };
    });
}

/** States of a socket, as the kernel numbers them. */
const ESTABLISHED = "01";
const LISTENING = "0A";

/**
 * For scripts. `sockets STATE OWN_PORT PEER_PORT [PID]` prints `OWN_END PEER_END INODE UID` of each socket, in the
 * kernel's format, and `listening PORT [PID]` those that listen. With a pid, they look into the network of that process.
 * `listeners PORT` prints the ids of the processes that listen there. They fail if they cannot tell.
 *
 * `is_ending PID` tells whether a killed process can do nothing any more: each of its threads is exiting (PF_EXITING, the
 * flag 4 in /proc/PID/task/TID/stat). The kernel may need another second to free its memory. Its port is taken until
 * then, but `listeners` does not name it.
 */
export const SOCKETS = `
sockets() {
  set -- "$1" "\${2:+$(printf :%04X "$2")}" "\${3:+$(printf :%04X "$3")}" "/proc/\${4:+$4/}net/tcp"
  [ ! -e /proc/net/tcp6 ] || set -- "$@" "\${4}6"
  state=$1 own=$2 peer=$3
  shift 3
  awk -v state="$state" -v own="$own" -v peer="$peer" \\
    '$4 == state && (own == "" || index($2, own)) && (peer == "" || index($3, peer)) { print $2, $3, $10, $8 }' "$@"
}
listening() { sockets ${LISTENING} "$1" "" "\${2:-}"; }
is_ending() {
  cat "/proc/$1/task"/*/stat 2>/dev/null |
    awk '{ sub(/.*\\) /, ""); if (int($7 / 4) % 2 == 0) runs = 1 } END { exit runs }'
}
listeners() {
  for _ in 1 2 3 4 5 6 7 8; do
    found=$(listening "$1") || return 1
    [ -n "$found" ] || return 0
    inodes=$(echo "$found" | cut -d ' ' -f 3)
    # find reports an error for processes that end in the meantime. That does not matter.
    pids=$(for inode in $inodes; do find /proc/[0-9]*/fd -lname "socket:\\[$inode\\]" 2>/dev/null; done |
      cut -d / -f 3 | sort -u)
    if [ -n "$pids" ]; then
      for pid in $pids; do is_ending "$pid" || echo "$pid"; done
      return 0
    fi
    # A process that is ending can hold a port that is no longer seen to be its own.
    sleep 0.02
  done
  echo "a process listens on port $1, but only root can see which one" >&2
  return 1
}`;

/** Prints each process of `$pids` with `$port`, and each of its arguments on a line. */
const SAY_PROCESSES = `
for pid in $pids; do
  echo "listener=$port $pid"
  tr '\\0' '\\n' 2>/dev/null < "/proc/$pid/cmdline" | awk -v of="$port/$pid" '{ print "arg=" of, $0 }'
done`;

/** For ports. */
const LISTENERS = `
${SOCKETS}
for port in "$@"; do
  pids=$(listeners "$port") || exit 1
  ${SAY_PROCESSES}
done`;

/** For pids. Like `sockets`, for their established connections. */
const OF_PROCESSES = `
${SOCKETS}
all=$(sockets ${ESTABLISHED} "" "") || exit 1
{
  for pid in "$@"; do find "/proc/$pid/fd" -lname 'socket:*' -printf '%l\\n' 2>/dev/null; done
  echo "$all"
} | awk '/^socket:/ { gsub(/[^0-9]/, ""); own[$0] = 1; next } $3 in own'`;

/** `0100007F:0885` → 127.0.0.1, 2181. The kernel prints every four bytes of an address as one number. */
export function readEnd(end: string): End {
  const colon = end.indexOf(":");
  const words = end.slice(0, colon).match(/.{8}/g) ?? [];
  const bytes = words.flatMap((word) => [...Buffer.from(word, "hex")].reverse());
  return { address: readAddress(bytes), port: parseInt(end.slice(colon + 1), 16) };
}

/** An IPv4 client of a server that listens on IPv6 is shown as `::ffff:10.0.0.1`. */
function readAddress(bytes: readonly number[]): string {
  if (bytes.length === 4 || bytes.slice(0, 12).join() === MAPPED) return bytes.slice(-4).join(".");
  const groups = bytes.flatMap((byte, at) =>
    at % 2 === 0 ? [(byte * 256 + (bytes[at + 1] ?? 0)).toString(16)] : [],
  );
  // The URL parser shortens an address in the same way as getent.
  return new URL(`http://[${groups.join(":")}]`).hostname.slice(1, -1);
}

const MAPPED = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255].join();
