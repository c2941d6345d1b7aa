/** Finds the process of a server on its host, also in a container that has a network of its own. */
import type { Endpoint, Host } from "../../host/contract";
import { defineScript } from "../../host/script";
import { listenersOn, parseListeners, type Listener } from "../../host/sockets";
import { isLoopback, readOwnAddresses } from "../../host/addresses";

/** A server's client port on its host. */
export interface ServerPort extends Endpoint<Host> {
  /**
   * Its `dataDir`, if it may run in a container with its own network. No process of the host need listen then. The
   * folder tells its container from others that use the same port.
   */
  readonly containedWith?: string;
}

export const findServerProcessesScript = defineScript<{ port: number; dataDir: string }>(
  __dirname,
  "scripts/find-server-processes.sh",
).returning(parseListeners);

export const findAllServersScript = defineScript(__dirname, "scripts/find-all-servers.sh").returning(
  parseListeners,
);

export const MAIN_CLASS = /(^|\.)(QuorumPeerMain|ZooKeeperServerMain)$/;

/** Whether the process can be a ZooKeeper server. A proxy that holds the server's port is none. */
export function mayBeZooKeeper({ args }: Listener): boolean {
  return args.some((arg) => MAIN_CLASS.test(arg)) || /(^|\/)java$/.test(args[0] ?? "");
}

/** The processes that hold the server's port: on the host, and in its container. */
export function processesOf({ host, port, containedWith }: ServerPort): Promise<Listener[]> {
  if (containedWith === undefined) return listenersOn({ host, port });
  return host.query(findServerProcessesScript, { port, dataDir: containedWith });
}

/** Every ZooKeeper server of the host, whatever its ports. */
export function allServersOn(host: Host): Promise<Listener[]> {
  return host.query(findAllServersScript, {});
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
