/**
 * After a live move, the hosts of the inactive ensemble can forward their client port to the active one. This file lists the
 * clients that still connect that way. The forwarding hosts record the clients' addresses, and the active servers know their
 * sessions.
 */
import { ask, askEach, assumeIfUnknown, RETHROW_FAILED } from "../../engine/ask";
import type { Problem } from "../../engine/errors";
import { groupBy } from "../../engine/group-by";
import { isLoopback, readOwnAddresses, resolveNames } from "../../host/addresses";
import type { ProxyClients } from "../../host/firewall/forwarding/proxy-clients";
import { askUnlessDown, reportFailureUnlessDown } from "../../host/reachable";
import { listTcpConnections, type SocketAddress } from "../../host/sockets";
import { listClientPorts, usesTls } from "../config/client-ports";
import { formatZxid } from "../protocol/files/file-name";
import { parseCons } from "../protocol/four-letter-words";
import type { EnsemblePair, Server } from "../server/ensemble";
import { getForwardingDestination } from "../server/forwarding-pairs";
import { readForwardedClients } from "../server/forwarding-rules";
import type { ServerConnection } from "./client-processes";
import type { ListedConnection } from "./server-connections";

export interface ForwardedClient {
  /** Name of the host that forwards the client. */
  readonly through: string;
  /** The client's address. Absent if the forwarding host is unreachable. */
  readonly address?: string;
  /**
   * The session id, such as `0x1000a3f20000001`. Absent if the client is not connected, or if its server denies
   * `cons`.
   */
  readonly session?: string;
  /** Time of the client's last request, in ISO 8601. Absent if the forwarding host is unreachable. */
  readonly lastSeen?: string;
  readonly isConnected: boolean;
  /** Whether the client is connected, or has sent a request in the last minute. */
  readonly isCurrent: boolean;
}

/** A client still counts as current for this long after its last request, because it may be reconnecting. */
export const RECENT_REQUEST_SECONDS = 60;

export interface ForwardedClients {
  readonly clients: ForwardedClient[];
  /** One for each host that is up, but did not list its clients. */
  readonly unobserved: Problem[];
}

/** Lists every open forwarded connection, and every other client address that was seen in the last week. */
export async function observeForwardedClients(move: EnsemblePair): Promise<ForwardedClients> {
  const lists = await Promise.all(
    move.from.servers.map((server) =>
      listClientsForwardedByHost(server, getForwardingDestination(move, server.name)),
    ),
  );
  return {
    clients: lists.flatMap(({ clients }) => clients),
    unobserved: lists.flatMap(({ unobserved }) => unobserved),
  };
}

/** Lists the connections that the hosts of these servers forward, and that have sent a request. */
export async function listProxiedClients(forwarders: readonly Server[]): Promise<ListedConnection[]> {
  const connectionsByHost = forwarders.map(async ({ name, endpoint }) => {
    const { connections } = await readForwardedClients(endpoint);
    // `secondsAgo` is the age of a connection's last request, and is absent if it has sent none.
    const used = connections.filter(({ secondsAgo }) => secondsAgo !== undefined);
    return used.map(({ client, dialled }) => ({ server: name, own: dialled, peer: client }));
  });
  return (await Promise.all(connectionsByHost)).flat();
}

/** Lists every address under which a host of `from` may appear to the server that it forwards to. */
export async function listForwarderAddresses(move: EnsemblePair): Promise<string[]> {
  const addresses = move.from.servers.map((server) =>
    listHostAddresses(server, getForwardingDestination(move, server.name)),
  );
  return (await Promise.all(addresses)).flat();
}

/**
 * Adds `forwarded` to the connections of an ensemble that come from the proxy on one of these hosts. A host that cannot
 * be asked is skipped.
 */
export async function traceForwardedConnections<Connection extends ServerConnection>(
  connections: readonly Connection[],
  forwarders: readonly Server[],
): Promise<Connection[]> {
  // For each client, the proxy knows the client's end (`client`), the address at which the client has reached the proxy
  // (`dialled`), and the proxy's end of its connection to the server (`upstream`). The server sees that last one as `peer`.
  const byUpstream = new Map<string, ServerConnection>();
  const toKey = ({ address, port }: SocketAddress) => `${address} ${port}`;
  await askEach(connections.length > 0 ? forwarders : [], async ({ name, endpoint }) => {
    for (const { client, dialled, upstream } of (await readForwardedClients(endpoint)).connections)
      byUpstream.set(toKey(upstream), { server: name, own: dialled, peer: client });
  });
  return connections.map((connection) => {
    const forwarded = byUpstream.get(toKey(connection.peer));
    return forwarded ? { ...connection, forwarded } : connection;
  });
}

/**
 * Formats one line for each address, such as `192.0.2.7 through zk-old1, session 0x1000a3f20000001, last seen
 * 2026-01-31T01:10:22Z`. Several connections are counted instead: `192.0.2.7 through zk-old1 and zk-old2, 75 connections, …`.
 */
export function formatForwardedClients(
  clients: readonly ForwardedClient[],
): { readonly isCurrent: boolean; readonly text: string }[] {
  // A loopback address stands for another client on each host.
  const toKey = ({ address, through }: ForwardedClient) =>
    address && !isLoopback(address) ? address : through;
  return groupBy(clients, toKey).map((group) => {
    const connected = group.filter(({ isConnected }) => isConnected);
    const hosts = new Set((connected.length > 0 ? connected : group).map(({ through }) => through));
    const lastSeen = group
      .flatMap((client) => client.lastSeen ?? [])
      .sort()
      .at(-1);
    const session = connected[0]?.session;
    const parts = [`${group[0].address ?? "somebody"} through ${new Intl.ListFormat("en-GB").format(hosts)}`];
    if (connected.length > 1) parts.push(`${connected.length} connections`);
    else if (session) parts.push(`session ${session}`);
    if (lastSeen) parts.push(`last seen ${lastSeen}`);
    return { isCurrent: group.some(({ isCurrent }) => isCurrent), text: parts.join(", ") };
  });
}

/** Lists every address under which a server's host may appear to `seenFrom`. */
async function listHostAddresses({ host, address }: Server, seenFrom: Server): Promise<string[]> {
  const [ownAddresses, resolved] = await Promise.all([
    ask(readOwnAddresses(host), RETHROW_FAILED),
    ask(resolveNames(seenFrom.host, [address]), RETHROW_FAILED),
  ]);
  const aliases = resolved.state === "known" ? (resolved.value.get(address) ?? []) : [];
  return [address, ...assumeIfUnknown(ownAddresses, []), ...aliases].filter((ip) => !isLoopback(ip));
}

/** @param destination the server to which the host of `forwarder` forwards */
async function listClientsForwardedByHost(forwarder: Server, destination: Server): Promise<ForwardedClients> {
  const [proxy, forwarderAddresses, cons] = await Promise.all([
    ask(readForwardedClients(forwarder.endpoint)),
    listHostAddresses(forwarder, destination),
    ask(destination.sendFourLetterWord("cons")).then((answer) => assumeIfUnknown(answer, undefined)),
  ]);
  const sessions = parseSessionsByPort(cons?.kind === "answered" ? cons.text : "", forwarderAddresses);
  const hop = { through: forwarder.name, destination, forwarderAddresses, sessions };
  if (proxy.state === "known") return { clients: listClientsOfProxy(proxy.value, hop), unobserved: [] };
  return {
    clients: await listClientsSeenByDestination(hop),
    unobserved: await reportFailureUnlessDown(forwarder.host, "the clients that it forwards", proxy),
  };
}

/** The way from one forwarding host to its destination. */
interface ForwardingHop {
  /** Name of the forwarding host. */
  readonly through: string;
  readonly destination: Server;
  /** The addresses under which the destination may see the forwarding host. */
  readonly forwarderAddresses: readonly string[];
  /** The session of each forwarded connection, by the proxy's source port. */
  readonly sessions: ReadonlyMap<number, string>;
}

function parseSessionsByPort(cons: string, forwarderAddresses: readonly string[]): Map<number, string> {
  const sessions = new Map<number, string>();
  for (const { address, port, sessionId } of parseCons(cons))
    if (sessionId && forwarderAddresses.includes(address))
      // A session id is printed like a zxid, as unsigned hexadecimal.
      sessions.set(port, formatZxid(BigInt.asUintN(64, sessionId)));
  return sessions;
}

function listClientsOfProxy(
  proxy: ProxyClients,
  { through, destination, sessions }: ForwardingHop,
): ForwardedClient[] {
  const now = new Date().getTime();
  const toTime = (secondsAgo: number) => new Date(now - 1000 * secondsAgo).toISOString().replace(/\.\d+/, "");
  const connected: ForwardedClient[] = [];
  for (const { client, upstream, secondsAgo } of proxy.connections) {
    // Skip a connection that has sent no request.
    if (secondsAgo === undefined) continue;
    const session = sessions.get(upstream.port);
    connected.push({
      through,
      isConnected: true,
      isCurrent: true,
      address: client.address,
      session,
      lastSeen: toTime(secondsAgo),
    });
  }
  // This tool verifies the forwarding by sending `srvr` through the proxy, from the destination's host. The proxy
  // cannot tell that from a client's request if it is encrypted, so that address is left out.
  const isOwnProbe = (address: string) => usesTls(destination.ensemble) && address === destination.address;
  const disconnected = proxy.addresses
    .filter(({ address }) => !isOwnProbe(address) && !connected.some((client) => client.address === address))
    .map(({ address, secondsAgo }) => ({
      through,
      address,
      lastSeen: toTime(secondsAgo),
      isConnected: false,
      isCurrent: secondsAgo < RECENT_REQUEST_SECONDS,
    }));
  return [...connected, ...disconnected];
}

/** If the forwarding host cannot be asked, its destination still shows the connections, although not whose they are. */
async function listClientsSeenByDestination({
  through,
  destination,
  forwarderAddresses,
  sessions,
}: ForwardingHop): Promise<ForwardedClient[]> {
  const request = listTcpConnections(destination.host, { own: listClientPorts(destination.ensemble) });
  const connections = await askUnlessDown(destination.host, "its connections", request);
  return assumeIfUnknown(connections, [])
    .filter(({ peer }) => forwarderAddresses.includes(peer.address))
    .map(({ peer }) => ({ through, isConnected: true, isCurrent: true, session: sessions.get(peer.port) }));
}
