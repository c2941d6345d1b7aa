/**
 * Finds the host at which an IP address arrives if the network translates it (NAT), so that it is on no host's interfaces.
 * A _trace_ opens a TCP connection to the address, and looks which host has gained a connection.
 *
 * Run only one trace at a time, because concurrent traces would mistake each other's connections for their own.
 */
import { ask, type Answer } from "../engine/ask";
import { filterConcurrently } from "../engine/concurrently";
import type { Host } from "./contract";
import { listTcpConnections } from "./sockets";

interface Trace<Server> {
  /** The server that the address belongs to. Its host opens the connection. */
  readonly owner: Server;
  readonly ip: string;
  readonly port: number;
  /** The other servers at which the address may arrive. */
  readonly candidates: readonly Server[];
}

/**
 * Clients keep connecting during a trace, so several hosts may gain a connection. The trace is then repeated with those
 * hosts, up to this many times in all.
 */
const MAX_TRACED_CONNECTIONS = 4;

/**
 * Returns the candidate at which the address arrives. Undefined if it may arrive at its owner, if it arrives at none of the
 * candidates, or if the trace fails.
 * @param askOptions whether a command that fails on a working host is thrown, as for {@link ask}
 */
export async function traceAddress<Server extends { readonly host: Host }>(
  trace: Trace<Server>,
  askOptions: { readonly rethrowsFailed: boolean },
): Promise<Server | undefined> {
  let { candidates } = trace;
  for (let count = 0; count < MAX_TRACED_CONNECTIONS; count++) {
    const reached: Answer<Server[]> = await ask(traceConnection({ ...trace, candidates }), askOptions);
    if (reached.state === "unknown" || reached.value.includes(trace.owner)) return undefined;
    candidates = reached.value;
    if (candidates.length <= 1) break;
  }
  // Several candidates may be left. The owner has not got any of the connections, so the address has moved in any case, and
  // only the choice among the candidates is a guess.
  return candidates[0];
}

/** Connects to the address once, and returns the servers, including the owner, that have gained a connection meanwhile. */
async function traceConnection<Server extends { readonly host: Host }>({
  owner,
  ip,
  port,
  candidates,
}: Trace<Server>): Promise<Server[]> {
  const servers = [owner, ...candidates];
  const earlierPeerLists = await Promise.all(servers.map(({ host }) => listPeers(host, port)));
  const earlierPeers = new Set(earlierPeerLists.flat());
  const hasNewPeer = async ({ host }: Server) => {
    const peers = await listPeers(host, port);
    return peers.some((peer) => !earlierPeers.has(peer));
  };

  const socket = await owner.host.dial(port, ip);
  socket.on("error", () => undefined).resume();
  try {
    const reached = await filterConcurrently(servers, hasNewPeer);
    // If our connection is already closed, as by a proxy that has no destination, it has arrived at none of the
    // servers. Any new connection there is then some client's.
    return socket.readable ? reached : [];
  } finally {
    socket.destroy();
  }
}

/** Lists the remote ends of the connections to a host's port. */
async function listPeers(host: Host, port: number): Promise<string[]> {
  const connections = await listTcpConnections(host, { own: port });
  return connections.map(({ peer }) => `${peer.address} ${peer.port}`);
}
