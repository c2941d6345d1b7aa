/**
 * Chooses the address at which a server's host reaches one of its client ports.
 *
 * | situation                                           | address                                               |
 * | --------------------------------------------------- | ----------------------------------------------------- |
 * | The plaintext port listens on loopback alone        | 127.0.0.1                                             |
 * | The host may forward the port to the other ensemble | the reserved address, which is never forwarded        |
 * | Otherwise                                           | none, so that the host dials its own, default address |
 *
 * While a server is closed, our firewall rule refuses the default address, so there are fallbacks. An explicit address has none,
 * because whoever chose it wants the answer of that address.
 * - A client session falls back to the reserved address, if the caller asks for that.
 * - A four-letter word is first repeated at the reserved address (by `query-server.ts`), and then at the address of the server's
 *   container, if it has one.
 */
import { DialFailed, type Endpoint, type Host } from "../../host/contract";
import { findContainerAddress, type ServerPort } from "../discovery/process";
import type { ZooKeeperClient } from "../protocol/client";
import { connectZooKeeper, createConnector } from "../protocol/client/connect";
import { RESERVED_ADDRESS } from "../protocol/reserved-address";
import { startClientTls } from "../security/tls";
import type { Ensemble, Server } from "./ensemble";
import { isPortClosed } from "./port-rule";
import type { ServerConnectOptions } from "./server-options";

/** Reaches each server as a consumer on another host does that has neither TLS nor a login. */
export function listAnonymousConnectors({ servers, clientPort: port }: Ensemble, host: Host) {
  return servers.map(({ address }) => createConnector({ host, port, address }));
}

export function buildClientEndpoint(server: Server, port: number): ServerPort {
  const { inContainers, dataDir, tls } = server.ensemble;
  const address = chooseExplicitAddress(server.ensemble, port);
  const endpoint = {
    host: server.host,
    port,
    ...(inContainers && { containedWith: dataDir }),
    ...(address !== undefined && { address }),
  };
  if (port !== tls?.securePort) return endpoint;
  return { ...endpoint, secure: (socket) => startClientTls(socket, endpoint) };
}

function chooseExplicitAddress({ mayForward, tls }: Ensemble, port: number): string | undefined {
  if (tls?.isPlainLocal && port === tls.plainPort) return "127.0.0.1";
  return mayForward ? RESERVED_ADDRESS : undefined;
}

export async function openClientSession(
  { endpoint }: Server,
  { reachesClosedPort, ...options }: ServerConnectOptions = {},
): Promise<ZooKeeperClient> {
  try {
    return await connectZooKeeper(endpoint, options);
  } catch (error) {
    const isRefused = error instanceof DialFailed && error.kind === "refused";
    const mayFallBack = reachesClosedPort && isRefused && usesDefaultAddress(endpoint);
    if (!mayFallBack || !(await isPortClosed(endpoint))) throw error;
    return connectZooKeeper({ ...endpoint, address: RESERVED_ADDRESS }, options);
  }
}

/**
 * Sends a query to one of the server's endpoints. If it is refused, repeats it at the address of the server's container, which
 * the host still reaches while the published port is closed.
 */
export async function queryWithContainerFallback<Response extends { readonly kind: string }>(
  server: Server,
  endpoint: Endpoint,
  query: (endpoint: Endpoint) => Promise<Response>,
): Promise<Response> {
  const answer = await query(endpoint);
  if (answer.kind !== "refused" || !usesDefaultAddress(endpoint)) return answer;
  const containerAddress = await findContainerAddress(server.endpoint);
  if (containerAddress === undefined) return answer;
  return query({ ...endpoint, address: containerAddress });
}

function usesDefaultAddress({ address }: Endpoint): boolean {
  return address === undefined;
}
