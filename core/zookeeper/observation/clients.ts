/**
 * Lists the clients of an ensemble on all of its client ports.
 *
 * Connections are taken from the sockets of each server's process, because `cons` is not allowed everywhere and covers
 * only one port. The server's own connection count then shows whether the list is complete.
 *
 * A connection is _named_ if it was found among the sockets, and _unnamed_ if only the server's count shows it. A named
 * connection is _identified_ once its client's process is found too.
 */
import {
  ask,
  askEach,
  assumeIfUnknown,
  isConfirmed,
  isFailedRequest,
  listEvidence,
  type Answers,
  type FailedRequest,
} from "../../engine/ask";
import { ABSENT, getKnownValue, knownFact, unknownFact, type Fact } from "../../engine/fact";
import { formatCause } from "../../engine/unknown-answers";
import { isLoopback } from "../../host/addresses";
import type { Host } from "../../host/contract";
import { reportFailureUnlessDown } from "../../host/reachable";
import { listTcpConnections, type TcpConnection } from "../../host/sockets";
import { listClientPorts, parseClientPorts } from "../config/client-ports";
import { RESERVED_ADDRESS } from "../protocol/reserved-address";
import { formatAnswer } from "../protocol/srvr";
import type { Ensemble, Server } from "../server/ensemble";
import { readForwardedClients } from "../server/forwarding-rules";
import {
  matchConnectionsToProcesses,
  scanHostsForClients,
  type ClientIdentity,
  type HostScan,
  type ServerConnection,
} from "./client-processes";
import { traceForwardedConnections } from "./forwarded-clients";
import type { EnsembleFacts, ObservedServer } from "./observe";

/** A client's connection. `own` is the server's end. */
export interface Client
  extends Pick<TcpConnection, "own" | "peer">, Pick<ServerConnection, "forwarded">, ClientIdentity {
  /** Short name of the server. */
  readonly server: string;
}

export interface Clients {
  /** The connections that were found among the servers' sockets. */
  readonly named: readonly Client[];
  /**
   * By server name, how many more connections the server counts than `named` has:
   * - known: that number
   * - absent: none, so the list is complete
   * - unknown: the server's connections or its host's processes could not be listed. The fact is a `FailedRequest` if
   *   the host is up but the request has failed, and a plain unknown fact otherwise.
   */
  readonly unnamed: ReadonlyMap<string, Fact<number>>;
}

interface ObservedClients extends Clients {
  /** Names of the hosts that were unreachable when their processes were listed. */
  readonly unreachable: readonly string[];
}

interface ClientSearch {
  /** The hosts to scan for client processes, in addition to the ensemble's own. */
  readonly hosts?: readonly Host[];
  /** The servers whose hosts may forward their clients to this ensemble. */
  readonly forwarders?: readonly Server[];
}

/** A server that may have clients. `seen` is empty if its host could not be inspected. */
interface RunningServer {
  readonly server: Server;
  readonly seen: Partial<ObservedServer>;
}

/** One server's part of {@link Clients}. */
interface CountedClients {
  readonly named: Client[];
  readonly unnamed: Fact<number>;
}

/** Lists the ensemble's connections, each with its client's process if that can be found. */
export async function observeClients(
  ensemble: Ensemble,
  facts: EnsembleFacts,
  { hosts = [], forwarders = [] }: ClientSearch = {},
): Promise<ObservedClients> {
  // A server that could not be inspected may still have clients.
  const running: RunningServer[] = facts.servers
    .filter(({ seen }) => !seen || seen.process.state === "known")
    .map(({ server, seen }) => ({ server: ensemble.server(server.name), seen: seen ?? {} }));
  const counts = await askEach(running, ({ server, seen }) => listAndCountClients(server, seen));
  const connected = listEvidence(counts).flatMap(({ named }) => named);

  // Find the process behind each connection.
  const scannedHosts = connected.length > 0 ? [...running.map(({ server }) => server.host), ...hosts] : [];
  const traced = await traceForwardedConnections(connected, forwarders);
  const dialledPorts = new Set(traced.map(({ own, forwarded }) => forwarded?.own.port ?? own.port));
  const scans = await scanHostsForClients(scannedHosts, [...dialledPorts]);
  const matched = matchConnectionsToProcesses(traced, scans);

  // Leave out the connections that have closed meanwhile.
  const closedByServer = await Promise.all(
    running.map(({ server, seen }) => findClosedConnections(server, seen, matched)),
  );
  const closed = new Set(closedByServer.flat());
  const named = matched.filter((client) => !closed.has(client));

  const unnamed = await countUnnamedClients(counts, scans, named);
  return { named, unnamed, unreachable: scans.filter(isHostUnreachable).map(({ host }) => host) };
}

/** The cause `failed` means that the host has answered, and the script has failed there. */
function isHostUnreachable({ programs }: HostScan): boolean {
  return programs.state === "unknown" && programs.cause !== "failed";
}

/**
 * Builds {@link Clients.unnamed}. Each server starts with its own count. A host whose processes could not be listed then
 * becomes unknown, unless it already has a failed request as its reason.
 */
async function countUnnamedClients(
  counts: Answers<RunningServer, CountedClients>,
  scans: readonly HostScan[],
  named: readonly Client[],
): Promise<Clients["unnamed"]> {
  const unnamed = new Map<string, Fact<number>>();
  for (const [{ server }, count] of counts) {
    const fact = count.state === "known" ? count.value.unnamed : await describeFailedCount(server, count);
    unnamed.set(server.name, fact);
  }
  for (const scan of scans) {
    if (isFailedRequest(unnamed.get(scan.host) ?? ABSENT)) continue;
    const scanFailure = describeFailedScan(scan, named);
    if (scanFailure) unnamed.set(scan.host, scanFailure);
  }
  return unnamed;
}

/** Returns the failed request itself if the host is up, and otherwise only its cause. See {@link Clients.unnamed}. */
async function describeFailedCount({ host }: Server, failure: FailedRequest): Promise<Fact<number>> {
  const isHostUp = (await reportFailureUnlessDown(host, "its clients", failure)).length > 0;
  return isHostUp ? failure : unknownFact(`that ${formatCause(failure)}`);
}

/** @returns undefined if the scan has worked, or if its host did not answer and has no unidentified connection */
function describeFailedScan(
  { host, programs }: HostScan,
  clients: readonly Client[],
): Fact<number> | undefined {
  if (programs.state === "known") return undefined;
  const hasUnidentifiedClient = clients.some(({ origin, program }) => origin === host && !program);
  if (programs.cause !== "failed" && !hasUnidentifiedClient) return undefined;
  return unknownFact(`that its processes cannot be listed: ${programs.reason}`);
}

/** Lists the connections with a session that the hosts of these servers forward. */
export async function listProxiedClients(servers: readonly Server[]): Promise<Client[]> {
  const clients = servers.map(async ({ name, endpoint }) =>
    (await readForwardedClients(endpoint)).connections
      // `secondsAgo` is the age of a connection's last request, and is absent if it has sent none.
      .filter(({ secondsAgo }) => secondsAgo !== undefined)
      .map(({ client, dialled }) => ({ server: name, own: dialled, peer: client })),
  );
  return (await Promise.all(clients)).flat();
}

/**
 * Finds the connections that closed before their client's host was scanned, by listing the server's sockets again.
 * These connections have no process, but must not be reported as unidentified clients.
 */
async function findClosedConnections(
  server: Server,
  seen: Partial<ObservedServer>,
  clients: readonly Client[],
): Promise<Client[]> {
  const unidentified = clients.filter(
    (client) => client.server === server.name && client.origin !== undefined && !client.program,
  );
  if (unidentified.length === 0) return [];
  const connections = await ask(readTcpConnectionsByKey(server, seen));
  return unidentified.filter((client) =>
    isConfirmed(connections, (open) => !open.has(toConnectionKey(client))),
  );
}

function listConfiguredPorts({ endpoint }: Server, { config, myid }: Partial<ObservedServer>): number[] {
  const entries = getKnownValue(config)?.entries ?? new Map<string, string>();
  return listClientPorts({ ...parseClientPorts(entries, myid), clientPort: endpoint.port });
}

/** Connections open and close between two queries, so a count that disagrees is retried. */
const MAX_COUNT_ATTEMPTS = 4;

/**
 * Lists a server's connections, and compares their number with the server's own count in `srvr`.
 *
 * The sockets are listed before and after `srvr`. Only a connection that is in both lists counts as a client, which
 * excludes other tools' four-letter words. One that is in either list may be part of the server's count.
 */
async function listAndCountClients(server: Server, seen: Partial<ObservedServer>): Promise<CountedClients> {
  let before = await readTcpConnectionsByKey(server, seen);
  for (let tries = 1; ; tries++) {
    const answer = await server.status();
    const after = await readTcpConnectionsByKey(server, seen);
    const named = [...after]
      // Skip connections to the reserved loopback address, which only this tool uses.
      .filter(([key, { own }]) => before.has(key) && own.address !== RESERVED_ADDRESS)
      .map(([, { own, peer }]) => ({ server: server.name, own, peer }));
    // A server without a quorum closes every connection, so it has no unnamed clients.
    if (answer.kind === "notServing") return { named, unnamed: ABSENT };
    // The host could not be inspected, but the refusal shows that its server is stopped.
    if (answer.kind === "refused" && !seen.process) return { named, unnamed: ABSENT };
    if (answer.kind !== "serving" || answer.connections === undefined) {
      const reason = answer.kind === "serving" ? "does not count its connections" : formatAnswer(answer);
      return { named, unnamed: unknownFact(`a server that ${reason}`) };
    }
    // Subtract 1, because the server's count includes the connection of our own `srvr`.
    const surplus = answer.connections - 1 - new Set([...before.keys(), ...after.keys()]).size;
    if (surplus <= 0) return { named, unnamed: ABSENT };
    if (tries === MAX_COUNT_ATTEMPTS) return { named, unnamed: knownFact(surplus) };
    before = after;
  }
}

async function readTcpConnectionsByKey(
  server: Server,
  seen: Partial<ObservedServer>,
): Promise<Map<string, TcpConnection>> {
  const pid = getKnownValue(seen.process)?.pid;
  const { host, endpoint, ensemble } = server;
  const connections = await listTcpConnections(host, { own: listConfiguredPorts(server, seen) }, pid);
  const byKey = new Map(connections.map((connection) => [toConnectionKey(connection), connection]));
  if (!ensemble.mayForward || byKey.size === 0) return byKey;
  // The connections that a proxy on this host has accepted have the server's port too.
  const proxy = assumeIfUnknown(await ask(readForwardedClients(endpoint)), { connections: [] });
  for (const { client, dialled } of proxy.connections)
    byKey.delete(toConnectionKey({ own: dialled, peer: client }));
  return byKey;
}

function toConnectionKey({ own, peer }: Pick<TcpConnection, "own" | "peer">): string {
  return `${own.port} ${peer.address} ${peer.port}`;
}

/**
 * Returns `192.0.2.7` or `kafka.Kafka of the user kafka on zk1`, a label that stays the same when the client
 * reconnects.
 */
export function formatClient({ peer, program, server }: Client): string {
  if (program) return `${program.name} of the user ${program.user} on ${program.host}`;
  return isLoopback(peer.address) ? `a program on ${server}` : peer.address;
}

/** Counts the connections of each client, keyed by {@link formatClient}. */
export function countConnectionsByClient(clients: readonly Client[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const client of clients.map(formatClient)) counts.set(client, (counts.get(client) ?? 0) + 1);
  return counts;
}

/** Returns `1 connection`, `2 connections` and so on. */
export function formatConnectionCount(count: number): string {
  return `${count} connection${count === 1 ? "" : "s"}`;
}
