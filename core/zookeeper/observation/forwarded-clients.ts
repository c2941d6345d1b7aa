/**
 * Lists the clients that still connect through the addresses of the inactive ensemble. The forwarding hosts record the
 * clients' addresses, and the active servers know their sessions.
 */
import { ask, askEach, assumeIfUnknown, RETHROW_FAILED } from "../../engine/ask";
import type { Problem } from "../../engine/errors";
import { groupBy } from "../../engine/group-by";
import { isLoopback, readOwnAddresses, resolveNames } from "../../host/addresses";
import { askUnlessDown, checkAnswered } from "../../host/reachable";
import { listTcpConnections, type SocketAddress } from "../../host/sockets";
import { listClientPorts, usesTls } from "../config/client-ports";
import { formatZxid } from "../protocol/files/file-name";
import { parseCons } from "../protocol/four-letter-words";
import type { EnsemblePair, Server } from "../server/ensemble";
import { getForwardingDestination } from "../server/forwarding-pairs";
import { readForwardedClients } from "../server/forwarding-rules";
import type { ServerConnection } from "./client-processes";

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

/** Lists every address under which a host of `from` may appear to the server that it forwards to. */
export async function listForwarderAddresses(move: EnsemblePair): Promise<string[]> {
  const addresses = move.from.servers.map((server) =>
    listHostAddresses(server, getForwardingDestination(move, server.name)),
  );
  return (await Promise.all(addresses)).flat();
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

/**
 * Adds `forwarded` to the connections of an ensemble that come from the proxy on one of these hosts. A host that cannot
 * be asked is skipped.
 */
export async function traceForwardedConnections<Connection extends ServerConnection>(
  connections: readonly Connection[],
  forwarders: readonly Server[],
): Promise<Connection[]> {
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

async function listClientsForwardedByHost(forwarder: Server, partner: Server): Promise<ForwardedClients> {
  const [proxy, addresses, cons] = await Promise.all([
    ask(readForwardedClients(forwarder.endpoint)),
    listHostAddresses(forwarder, partner),
    ask(partner.sendFourLetterWord("cons")).then((answer) => assumeIfUnknown(answer, undefined)),
  ]);
  const through = forwarder.name;
  const sessions = new Map(
    (cons?.kind === "answered" ? parseCons(cons.text) : []).flatMap(({ address, port, sessionId }) =>
      sessionId && addresses.includes(address) ? [[port, formatZxid(BigInt.asUintN(64, sessionId))]] : [],
    ),
  );
  const connected = { through, isConnected: true, isCurrent: true };
  if (proxy.state === "unknown") {
    const request = listTcpConnections(partner.host, { own: listClientPorts(partner.ensemble) });
    const clients = assumeIfUnknown(await askUnlessDown(partner.host, "its connections", request), [])
      .filter(({ peer }) => addresses.includes(peer.address))
      .map(({ peer }) => ({ ...connected, session: sessions.get(peer.port) }));
    return {
      clients,
      unobserved: await checkAnswered(forwarder.host, "the clients that it forwards", proxy),
    };
  }
  const now = new Date().getTime();
  const toTime = (secondsAgo: number) => new Date(now - 1000 * secondsAgo).toISOString().replace(/\.\d+/, "");
  const open = proxy.value.connections.flatMap(({ client: { address }, upstream, secondsAgo }) =>
    secondsAgo === undefined
      ? []
      : { ...connected, address, session: sessions.get(upstream.port), lastSeen: toTime(secondsAgo) },
  );
  // The verification sends `srvr` through the proxy from the partner's host. Over TLS, that looks like a request.
  const isOwnProbe = (address: string) => usesTls(partner.ensemble) && address === partner.address;
  const earlier = proxy.value.addresses
    .filter(({ address }) => !isOwnProbe(address) && !open.some((client) => client.address === address))
    .map(({ address, secondsAgo }) => ({
      through,
      address,
      lastSeen: toTime(secondsAgo),
      isConnected: false,
      isCurrent: secondsAgo < RECENT_REQUEST_SECONDS,
    }));
  return { clients: [...open, ...earlier], unobserved: [] };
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
    const parts = [
      `${group[0].address ?? "somebody"} through ${new Intl.ListFormat("en-GB").format(hosts)}`,
      connected.length > 1 ? `${connected.length} connections` : session && `session ${session}`,
      lastSeen && `last seen ${lastSeen}`,
    ];
    return { isCurrent: group.some(({ isCurrent }) => isCurrent), text: parts.filter(Boolean).join(", ") };
  });
}
