/** Finds the process of a server on its host, also in a container that has a network of its own. */
import type { Endpoint, Host } from "../../host/contract";
import { listenersBy, listenersOn, SOCKETS, type Listener } from "../../host/sockets";
import { isLoopback, readOwnAddresses } from "../../host/addresses";

/** A server's client port on its host. */
export interface ServerPort extends Endpoint<Host> {
  /**
   * Its `dataDir`, if it may run in a container with its own network. No process of the host need listen then. The
   * folder tells its container from others that use the same port.
   */
  readonly containedWith?: string;
}

export const MAIN_CLASS = /(^|\.)(QuorumPeerMain|ZooKeeperServerMain)$/;

/** Whether the process can be a ZooKeeper server. A proxy that holds the server's port is none. */
export function mayBeZooKeeper({ args }: Listener): boolean {
  return args.some((arg) => MAIN_CLASS.test(arg)) || /(^|\/)java$/.test(args[0] ?? "");
}

/** The processes that hold the server's port: on the host, and in its container. */
export function processesOf({ host, port, containedWith }: ServerPort): Promise<Listener[]> {
  if (containedWith === undefined) return listenersOn({ host, port });
  return listenersBy(host, `${SERVERS}\npids=$(servers "$1" "$2") || exit 1`, [String(port), containedWith]);
}

/** Every ZooKeeper server of the host, whatever its ports. */
export function allServersOn(host: Host): Promise<Listener[]> {
  return listenersBy(host, `${SERVERS}\npids=$(zookeepers)`, []);
}

/** The address at which the host reaches its container directly. Undefined if the server does not run in one. */
export async function containerAddressOf(server: ServerPort): Promise<string | undefined> {
  if (server.containedWith === undefined) return undefined;
  const process = (await processesOf(server)).find(mayBeZooKeeper);
  if (!process) return undefined;
  const [own, ofHost] = await Promise.all([
    readOwnAddresses(server.host, process.pid),
    readOwnAddresses(server.host),
  ]);
  return [...own].find((address) => !ofHost.has(address) && !isLoopback(address));
}

/**
 * For scripts. `zookeepers` prints the JVMs that run a server's main class. `servers PORT DATA_DIR` prints the processes
 * that listen on the port: those of the host, and, if there is a folder, those in containers that have it mounted.
 */
export const SERVERS = `
${SOCKETS}
zookeepers() {
  grep -lszxE 'org\\.apache\\.zookeeper\\.server\\.(quorum\\.QuorumPeerMain|ZooKeeperServerMain)' /proc/[0-9]*/cmdline |
    cut -d / -f 3 | while read -r pid; do
      case $(readlink "/proc/$pid/exe") in */java | */java\\ *) echo "$pid" ;; esac
    done
}
has_mounted() {
  [ ! "/proc/$1/root$2" -ef "$2" ] || return 0
  folder=$2
  while [ -n "$folder" ]; do
    while read -r _ _ _ _ point _; do
      [ ! "/proc/$1/root$(printf %b "$point")" -ef "$folder" ] || return 0
    done < "/proc/$1/mountinfo"
    folder=\${folder%/*}
  done 2>/dev/null
  return 1
}
servers() {
  listeners "$1" || return 1
  [ -n "$2" ] || return 0
  for server in $(zookeepers); do
    [ "$(readlink "/proc/$server/ns/net")" != "$(readlink /proc/self/ns/net)" ] || continue
    [ -z "$(listening "$1" "$server" 2>/dev/null)" ] || ! has_mounted "$server" "$2" || echo "$server"
  done
}`;
