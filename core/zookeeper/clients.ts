/**
 * The clients of an ensemble, on every port on which it takes any.
 *
 * They are named from the sockets of each server's process, since `cons` is not allowed everywhere and lists only one
 * port. The server's own count of connections then shows whether these are all.
 */
import { ifReachable } from "../engine/errors";
import { ABSENT, attempt, ifKnown, known, unknown, type Fact } from "../engine/fact";
import type { Host } from "../transports/contract";
import { programsConnectedTo, type Program } from "../transports/programs";
import { connectionsOf, type TcpConnection } from "../transports/sockets";
import type { Ensemble, Server } from "./ensemble";
import { isLoopback } from "./named-servers";
import type { EnsembleFacts, SeenServer } from "./observe";
import { formatAnswer, RESERVED_ADDRESS } from "./status";
import { allPortsOf, clientPortsIn } from "./client-ports";

/** One connection. `own` is the server's end. */
export interface Client extends Pick<TcpConnection, "own" | "peer"> {
  /** Short name of the server. */
  readonly server: string;
  /** Its process, if that runs on one of the hosts that were asked. */
  readonly program?: Program & { readonly host: string };
}

export interface Clients {
  readonly named: readonly Client[];
  /** For each server that runs: how many more connections it counts. Absent if the count agrees. */
  readonly unnamed: ReadonlyMap<string, Fact<number>>;
}

/** @param hosts where the clients' processes are looked for, beside the ensemble's own hosts */
export async function observeClients(
  ensemble: Ensemble,
  facts: EnsembleFacts,
  hosts: readonly Host[] = [],
): Promise<Clients> {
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
  const asked = new Map(
    [...running.map(({ server }) => server.host), ...hosts].map((one) => [one.name, one]),
  );
  const [named, blind] = await withPrograms(connected, [...asked.values()]);
  const unnamed = each.map(({ name, counted }): [string, Fact<number>] => [
    name,
    counted.state === "known" ? counted.value.unnamed : counted,
  ]);
  return { named, unnamed: new Map([...unnamed, ...blind]) };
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
  const ports = clientPortsOf(server, seen);
  const sockets = async () => {
    const pid = ifKnown(seen.process)?.pid;
    const lists = await Promise.all(ports.map((own) => connectionsOf(server.host, { own }, pid)));
    return new Map(lists.flat().map((one) => [`${one.own.port} ${one.peer.address} ${one.peer.port}`, one]));
  };
  let before = await sockets();
  for (let tries = 1; ; tries++) {
    const answer = await server.status();
    const after = await sockets();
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

/**
 * NAT changes a client's address, and seldom its port. So a connection is known by the ports at both its ends.
 * @returns also the hosts that answer, and whose processes cannot be seen
 */
async function withPrograms(
  clients: readonly Client[],
  hosts: readonly Host[],
): Promise<[Client[], [string, Fact<never>][]]> {
  if (clients.length === 0) return [[], []];
  const ports = [...new Set(clients.map(({ own }) => own.port))];
  const found = await Promise.all(
    hosts.map(async (host) => ({
      host,
      programs: await ifReachable(attempt("its processes", programsConnectedTo(host, ports).then(known))),
    })),
  );
  const ends = found.flatMap(({ host, programs }) =>
    (ifKnown(programs) ?? []).flatMap((program) =>
      program.connections.map((ends) => ({
        ...ends,
        at: host.address,
        program: { ...program, host: host.name },
      })),
    ),
  );
  const named = clients.map((client) => {
    const { own, peer, server } = client;
    const samePorts = ends.filter((one) => one.own.port === peer.port && one.peer.port === own.port);
    const found = isLoopback(peer.address)
      ? samePorts.find(({ program }) => program.host === server)
      : samePorts.find((one) => one.own.address === peer.address || one.at === peer.address);
    return { ...client, program: found?.program };
  });
  return [
    named,
    found.flatMap(({ host, programs }) => (programs?.state === "unknown" ? [[host.name, programs]] : [])),
  ];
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
