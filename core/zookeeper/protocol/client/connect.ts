/** Opens a session on a client port. Migration code uses `Server.connect` instead. */
import { dial, type Endpoint } from "../../../host/contract";
import { ZooKeeperClient, type ConnectOptions } from "./client";
import { ZooKeeperSession } from "./session";

/** Opens a session with a server. Rejects with the errors of `host.dial` or of the handshake. */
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

/** Wraps a bare endpoint as a connectable server, for tools that do not have the ensemble's arguments. */
export function createConnector(endpoint: Endpoint): {
  connect(options?: ConnectOptions): Promise<ZooKeeperClient>;
} {
  return { connect: (options) => connectZooKeeper(endpoint, options) };
}
