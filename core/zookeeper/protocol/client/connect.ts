/** Dials a client port. A migration does that with `Server.connect`. */
import { dial, type Endpoint } from "../../../host/contract";
import { ZooKeeperClient, type ConnectOptions } from "./client";
import { ZooKeeperSession } from "./session";

/** Opens a session with a server. Also rejects as `host.dial` does. */
export async function connectZooKeeper(
  endpoint: Endpoint,
  options: ConnectOptions = {},
): Promise<ZooKeeperClient> {
  const socket = await dial(endpoint);
  return new ZooKeeperClient(
    await ZooKeeperSession.open(socket, endpoint.host.name, options),
    options.chroot,
  );
}

/** A server of which only the address is known, for a tool that has no arguments. */
export function serverAt(endpoint: Endpoint): {
  connect(options?: ConnectOptions): Promise<ZooKeeperClient>;
} {
  return { connect: (options) => connectZooKeeper(endpoint, options) };
}
