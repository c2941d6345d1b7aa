/**
 * Lists the clients of an ensemble, so that checks can tell who would be affected by stopping it or replacing its data.
 *
 * 1. Each server's host lists the server's connections (`server-connections.ts`).
 * 2. The hosts on which clients may run are *scanned*, to find the process behind each connection (`client-processes.ts`).
 * 3. Connections that have closed between these two steps are dropped.
 *
 * A host may be down, or may not show every connection, so the result also says for each server whether its list is complete.
 */
import { ask, askEach, listEvidence, type Answer, type Answers } from "../../engine/ask";
import { formatCause } from "../../engine/unknown-answers";
import { isLoopback } from "../../host/addresses";
import type { Host } from "../../host/contract";
import { isHostUp } from "../../host/reachable";
import type { Ensemble, Server } from "../server/ensemble";
import {
  matchConnectionsToProcesses,
  scanHostsForClients,
  type ClientIdentity,
  type HostScan,
  type ServerConnection,
} from "./client-processes";
import type { EnsembleFacts } from "./observe";
import { traceForwardedConnections } from "./proxy-connections";
import {
  listServerConnections,
  readSockets,
  toConnectionKey,
  type Completeness,
  type ListedConnection,
  type RunningServer,
  type ServerConnections,
} from "./server-connections";

export type { Completeness };

/** A client's connection, with the client's process (`program`) and host (`origin`) if the scan has found them. */
export interface Client extends ListedConnection, Pick<ServerConnection, "forwarded">, ClientIdentity {}

export interface Clients {
  /** The connections that the servers' hosts show among their sockets. */
  readonly listed: readonly Client[];
  /**
   * Whether `listed` tells everything about the clients, by host name. There is an entry for each server that may be running,
   * and for each other host whose failed scan may hide a client's process.
   */
  readonly completeness: ReadonlyMap<string, Completeness>;
}

interface ObservedClients extends Clients {
  /** Names of the hosts that did not answer when they were scanned. */
  readonly unreachable: readonly string[];
}

interface ClientSearch {
  /** The hosts to scan, in addition to the ensemble's own. */
  readonly hosts?: readonly Host[];
  /** The servers whose hosts may forward their clients to this ensemble. */
  readonly forwarders?: readonly Server[];
}

export async function observeClients(
  ensemble: Ensemble,
  facts: EnsembleFacts,
  { hosts = [], forwarders = [] }: ClientSearch = {},
): Promise<ObservedClients> {
  // 1. List the connections.
  const running = selectRunningServers(ensemble, facts);
  const listings = await askEach(running, listServerConnections);
  const connections: Client[] = listEvidence(listings).flatMap(({ listed }) => listed);

  // 2. Find the processes. The client of a forwarded connection has dialled the proxy's port, and not the server's.
  const hostsToScan = connections.length > 0 ? [...running.map(({ server }) => server.host), ...hosts] : [];
  const traced = await traceForwardedConnections(connections, forwarders);
  const dialledPorts = new Set(traced.map(({ own, forwarded }) => forwarded?.own.port ?? own.port));
  const scans = await scanHostsForClients(hostsToScan, [...dialledPorts]);
  const clients = matchConnectionsToProcesses(traced, scans);

  // 3. Drop the connections that have closed.
  const closedByServer = await Promise.all(running.map((server) => findClosedConnections(server, clients)));
  const closed = new Set(closedByServer.flat());
  const listed = clients.filter((client) => !closed.has(client));

  return {
    listed,
    completeness: await collectCompleteness(listings, scans, listed),
    unreachable: scans.filter(isHostUnreachable).map(({ host }) => host),
  };
}

/** A server whose host could not be inspected is included, because it may still have clients. */
function selectRunningServers(ensemble: Ensemble, facts: EnsembleFacts): RunningServer[] {
  return facts.servers
    .filter(({ seen }) => !seen || seen.process.state === "known")
    .map(({ server, seen }) => ({ server: ensemble.server(server.name), seen }));
}

/**
 * If a client disconnects before its host is scanned, the scan finds no process for its connection. To tell that from a client
 * whose process is really unknown, the server's sockets are read again.
 */
async function findClosedConnections(running: RunningServer, clients: readonly Client[]): Promise<Client[]> {
  const withoutProcess = clients.filter(
    ({ server, origin, program }) => server === running.server.name && origin !== undefined && !program,
  );
  if (withoutProcess.length === 0) return [];
  const sockets = await ask(readSockets(running));
  if (sockets.state === "unknown") return [];
  return withoutProcess.filter((client) => !sockets.value.has(toConnectionKey(client)));
}

/** Builds {@link Clients.completeness}: first from the servers' lists, and then from the scans that have failed. */
async function collectCompleteness(
  listings: Answers<RunningServer, ServerConnections>,
  scans: readonly HostScan[],
  clients: readonly Client[],
): Promise<Clients["completeness"]> {
  const byHost = new Map<string, Completeness>();
  for (const [{ server }, listing] of listings) byHost.set(server.name, await judgeListing(server, listing));

  for (const scan of scans) {
    const { host, programs } = scan;
    if (programs.state === "known" || !mayFailedScanHideClient(scan, clients)) continue;
    // Callers treat a failed request more strictly than `unknown`, so the scan must not replace that entry.
    if (byHost.get(host)?.kind === "requestFailed") continue;
    byHost.set(host, { kind: "unknown", reason: `that its processes cannot be listed: ${programs.reason}` });
  }
  return byHost;
}

/**
 * If a server's connections could not be listed, it matters whether its host is up. A rollback or a removal goes on without a
 * host that is down, whereas the operator can repair a host that is up.
 */
async function judgeListing({ host }: Server, listing: Answer<ServerConnections>): Promise<Completeness> {
  if (listing.state === "known") return listing.value.completeness;
  if (await isHostUp(host, listing)) return { kind: "requestFailed", failure: listing };
  return { kind: "unknown", reason: `that ${formatCause(listing)}` };
}

/** A failed scan always counts if the host has answered. An unreachable host counts only if a connection comes from it. */
function mayFailedScanHideClient(scan: HostScan, clients: readonly Client[]): boolean {
  if (!isHostUnreachable(scan)) return true;
  return clients.some(({ origin, program }) => origin === scan.host && !program);
}

/** The cause `failed` means that the host has answered, and the script has failed there. */
function isHostUnreachable({ programs }: HostScan): boolean {
  return programs.state === "unknown" && programs.cause !== "failed";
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
  for (const label of clients.map(formatClient)) counts.set(label, (counts.get(label) ?? 0) + 1);
  return counts;
}

/** Returns `1 connection`, `2 connections` and so on. */
export function formatConnectionCount(count: number): string {
  return `${count} connection${count === 1 ? "" : "s"}`;
}
