/**
 * The clients of an ensemble, on every port on which it takes any.
 *
 * They are named from the sockets of each server's process, since `cons` is not allowed everywhere and lists only one
 * port. The server's own count of connections then shows whether these are all.
 */
import { ifReachable } from "../../engine/errors";
import { ABSENT, attempt, ifKnown, known, unknown, type Fact } from "../../engine/fact";
import type { Host } from "../../host/contract";
import { connectionsOf, type TcpConnection } from "../../host/sockets";
import { identifyConnections, scanHosts, type HostScan, type Identity } from "./client-processes";
import type { Ensemble, Server } from "../server/ensemble";
import { isLoopback } from "../../host/addresses";
import type { EnsembleFacts, SeenServer } from "./observe";
import { formatAnswer, RESERVED_ADDRESS } from "../protocol/srvr";
import { allPortsOf, clientPortsIn } from "../config/client-ports";

/** One connection. `own` is the server's end. */
export interface Client extends Pick<TcpConnection, "own" | "peer">, Identity {
  /** Short name of the server. */
  readonly server: string;
}

export interface Clients {
  readonly named: readonly Client[];
  /**
   * For each server that runs: how many more connections it counts. Absent if the count agrees. Unknown for a host whose
   * processes could not be listed.
   */
  readonly unnamed: ReadonlyMap<string, Fact<number>>;
}

/** The result of {@link observeClients}. */
interface ObservedClients extends Clients {
  /** Names of the hosts that did not answer when their processes were to be listed. */
  readonly unreachable: readonly string[];
}

/** @param hosts where the clients' processes are looked for, beside the ensemble's own hosts */
export async function observeClients(
  ensemble: Ensemble,
  facts: EnsembleFacts,
  hosts: readonly Host[] = [],
): Promise<ObservedClients> {
  const running = facts.servers.flatMap(({ server, seen }) =>
    seen?.process.state === "known" ? [{ server: ensemble.server(server.name), seen }] : [],
  );
  const each = await Promise.all(
    running.map(async ({ server, seen }) => {
      const counted = await ifReachable(attempt("its clients", countClients(server, seen)));
      return { name: server.name, counted: counted ?? unknown("that its host no longer answers") };
    }),
  );
  const connected = each.flatMap(({ counted }) => ifKnown(counted)?.named ?? []);
  const scanned = connected.length > 0 ? [...running.map(({ server }) => server.host), ...hosts] : [];
  const scans = await scanHosts(scanned, [...new Set(connected.map(({ own }) => own.port))]);
  const identified = identifyConnections(connected, scans);
  const closed = await Promise.all(running.map(({ server, seen }) => findClosed(server, seen, identified)));
  const isClosed = new Set(closed.flat());
  const named = identified.filter((client) => !isClosed.has(client));
  const unnamed = each.map(({ name, counted }): [string, Fact<number>] => [
    name,
    counted.state === "known" ? counted.value.unnamed : counted,
  ]);
  return {
    named,
    unnamed: new Map([...unnamed, ...scans.flatMap((scan) => describeFailedScan(scan, named))]),
    unreachable: scans.flatMap(({ host, programs }) => (programs ? [] : host)),
  };
}

/**
 * A connection that closed before its host was scanned has no process there. It must not be reported as an unidentified
 * client, so the server's sockets are listed again if there is one.
 */
async function findClosed(server: Server, seen: SeenServer, clients: readonly Client[]): Promise<Client[]> {
  const unidentified = clients.filter(
    (client) => client.server === server.name && client.origin !== undefined && !client.program,
  );
  const open = unidentified.length > 0 ? await ifReachable(listConnections(server, seen)) : undefined;
  return open ? unidentified.filter((client) => !open.has(toConnectionKey(client))) : [];
}

function describeFailedScan(
  { host, programs }: HostScan,
  clients: readonly Client[],
): [string, Fact<never>][] {
  if (programs) return programs.state === "unknown" ? [[host, programs]] : [];
  const isConnected = clients.some(({ origin, program }) => origin === host && !program);
  return isConnected ? [[host, unknown("connections from this host, which does not answer over SSH")]] : [];
}

/** The ports on which the server takes clients. */
function clientPortsOf({ endpoint }: Server, { config, myid }: SeenServer): number[] {
  const entries = ifKnown(config)?.entries ?? new Map<string, string>();
  return allPortsOf({ ...clientPortsIn(entries, myid), clientPort: endpoint.port });
}

/** Connections come and go between our looks, so a count that disagrees is tried again. */
const TRIES = 4;

/** A connection counts if it lasts while the server answers `srvr`. So the four-letter words of others do not. */
async function countClients(
  server: Server,
  seen: SeenServer,
): Promise<Fact<{ readonly named: Client[]; readonly unnamed: Fact<number> }>> {
  let before = await listConnections(server, seen);
  for (let tries = 1; ; tries++) {
    const answer = await server.status();
    const after = await listConnections(server, seen);
    const named = [...after].flatMap(([key, { own, peer }]) =>
      // Only we connect to the reserved address.
      before.has(key) && own.address !== RESERVED_ADDRESS ? [{ server: server.name, own, peer }] : [],
    );
    // Without a quorum, a server closes every connection.
    if (answer.kind === "notServing") return known({ named, unnamed: ABSENT });
    if (answer.kind !== "serving" || answer.connections === undefined) {
      const why = answer.kind === "serving" ? "does not count its connections" : formatAnswer(answer);
      return known({ named, unnamed: unknown(`a server that ${why}`) });
    }
    // It has counted our question, too.
    const more = answer.connections - 1 - new Set([...before.keys(), ...after.keys()]).size;
    if (more <= 0 || tries === TRIES) return known({ named, unnamed: more <= 0 ? ABSENT : known(more) });
    before = after;
  }
}

async function listConnections(server: Server, seen: SeenServer): Promise<Map<string, TcpConnection>> {
  const pid = ifKnown(seen.process)?.pid;
  const connections = await connectionsOf(server.host, { own: clientPortsOf(server, seen) }, pid);
  return new Map(connections.map((connection) => [toConnectionKey(connection), connection]));
}

function toConnectionKey({ own, peer }: Pick<TcpConnection, "own" | "peer">): string {
  return `${own.port} ${peer.address} ${peer.port}`;
}

/** `192.0.2.7`, or `kafka.Kafka of the user kafka on zk1`. It stays the same when the client connects again. */
export function formatClient({ peer, program, server }: Client): string {
  if (program) return `${program.name} of the user ${program.user} on ${program.host}`;
  return isLoopback(peer.address) ? `a program on ${server}` : peer.address;
}

/** The number of connections, by {@link formatClient}. */
export function countByClient(clients: readonly Client[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const client of clients.map(formatClient)) counts.set(client, (counts.get(client) ?? 0) + 1);
  return counts;
}

/** `1 connection` */
export function formatConnections(count: number): string {
  return `${count} connection${count === 1 ? "" : "s"}`;
}
