/** Tells the consumers' connections from those of other clients, and refuses to cut those off. */
import type { ConsumerArgs } from "../../consumers/driver";
import { driverOf, type Consumer } from "../../consumers/drivers";
import { isSecure } from "../../consumers/secure";
import { ifReachable, type Problem } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import {
  countByClient,
  formatConnections,
  observeClients,
  type Client,
  type Clients,
} from "../../zookeeper/clients";
import type { Ensemble } from "../../zookeeper/ensemble";
import { isLoopback } from "../../zookeeper/named-servers";
import { connectsFrom, type EnsembleFacts } from "../../zookeeper/observe";
import type { MigrationArgs } from "../args";
import { clientsOf, hostsOfConsumers } from "../consumers";
import type { Context } from "../context";
import { addressesOf } from "../../zookeeper/forwarding/clients";
import { partnerOf } from "../../zookeeper/forwarding/pairs";
import { allPortsOf, type ClientPorts } from "../../zookeeper/client-ports";

export interface SortedClients extends Clients {
  /** Every address from which consumers or their writers may be connected. */
  readonly addresses: readonly string[];
  /** The same without consumers that go on working through a forwarded port. */
  readonly notForwarded: readonly string[];
  /** Names of the consumers' hosts that are connected. */
  readonly consumerHosts: readonly string[];
  /** Each with its consumers: those on one host cannot always be told apart. */
  readonly ofConsumers: readonly (Client & { readonly consumers: readonly ConsumerArgs[] })[];
  /** Neither a consumer's nor a writer's, and not forwarded by an old host. */
  readonly foreign: readonly Client[];
}

export async function sortClients(
  context: Pick<Context, "runtime" | "args">,
  ensemble: Ensemble,
  facts: EnsembleFacts,
): Promise<SortedClients> {
  const { runtime } = context;
  const { consumers } = context.args;
  // If a host is declared by a name, or reaches the ensemble over another network, it is seen at another address.
  const observePlace = async (consumer: Consumer, { name, address }: { name: string; address: string }) => {
    const seen = await ifReachable(
      Promise.all(allPortsOf(ensemble).map((port) => connectsFrom(runtime.host(name), port))),
    );
    return { consumer, name, addresses: [address, ...(seen ?? []).flat()] };
  };
  const [clients, places, forwarders] = await Promise.all([
    observeClients(ensemble, facts, hostsOfConsumers(context)),
    Promise.all(consumers.flatMap((one) => clientsOf(one).map((host) => observePlace(one, host)))),
    ensemble.mayForward && ensemble.side === "target" ? addressesOfSource(runtime) : [],
  ]);
  const isSame = (a: string, b: string) => runtime.host(a).address === runtime.host(b).address;
  const owned = places.map(({ consumer, name, addresses }) => {
    const there = clients.named.filter(({ program, peer: { address }, server }) => {
      if (program) return isSame(program.host, name);
      return isLoopback(address) ? isSame(server, name) : addresses.includes(address);
    });
    return { consumer, name, own: ownAmong(there, consumer) };
  });
  const writers = consumers.flatMap((one: ConsumerArgs) => one.writers?.addresses ?? []);
  const known = new Set(owned.flatMap(({ own }) => own));
  return {
    ...clients,
    addresses: [...new Set([...writers, ...places.flatMap(({ addresses }) => addresses)])],
    notForwarded: places.flatMap(({ consumer, addresses }) =>
      driverOf(consumer).keepsSession?.(consumer) ? [] : addresses,
    ),
    consumerHosts: [...new Set(owned.flatMap(({ name, own }) => (own.length > 0 ? name : [])))],
    ofConsumers: [...known].map((client) => ({
      ...client,
      consumers: owned.flatMap(({ consumer, own }) => (own.includes(client) ? consumer : [])),
    })),
    foreign: clients.named.filter(
      (one) => !known.has(one) && ![...writers, ...forwarders].includes(one.peer.address),
    ),
  };
}

async function addressesOfSource({ ensemble }: Context["runtime"]): Promise<string[]> {
  const move = { from: ensemble("source"), to: ensemble("target") };
  return (
    await Promise.all(move.from.servers.map((one) => addressesOf(one, partnerOf(move, one.name))))
  ).flat();
}

/** A connection without a process has ended since, or comes through NAT from a container of that host. */
function ownAmong(clients: readonly Client[], consumer: Consumer): Client[] {
  const programs = clients.flatMap(({ program }) => program ?? []);
  const own = driverOf(consumer).selectOwn(programs, consumer);
  return clients.filter(({ program }) => !program || own.includes(program));
}

type Others = Pick<SortedClients, "foreign" | "unnamed">;

/** @param left the side that is about to be stopped */
export function checkForeign(
  args: Pick<MigrationArgs, "acceptForeignClients" | "fence"> &
    Partial<Pick<MigrationArgs, "forwardClientPort">>,
  others: Others,
  left: ActiveSide = "source",
): Problem[] {
  const isRollback = left === "target";
  if (
    args.acceptForeignClients ||
    (!isRollback && (args.fence === "consumersOnly" || args.forwardClientPort))
  )
    return [];
  return checkCutOff(others, { side: left, isRollback });
}

/** Only a move forward is refused for a count that cannot be made. */
export function checkCutOff(
  { foreign, unnamed }: Others,
  { side: left, isRollback }: { readonly side: ActiveSide; readonly isRollback: boolean },
): Problem[] {
  const mayServeOn = !isRollback;
  const expected = `only the consumers' clients, since the ${left} will be stopped`;
  const accept = "set acceptForeignClients: true and run pulumi up, to cut";
  const ofNamed = [...countByClient(foreign)].map(([where, count]): Problem => ({
    code: "foreign-clients",
    where,
    found: `${formatConnections(count)} to the ${left}, and no consumer that ${count === 1 ? "it belongs" : "they belong"} to`,
    expected,
    fix:
      (mayServeOn
        ? "Set forwardClientPort: true, and it goes on working through the old addresses. Or find"
        : "Find") +
      " out whose it is. Then add it to the consumers (or to their writers.addresses, or set runAs of a generic one), end it, " +
      `${mayServeOn ? "choose fence consumersOnly, " : ""}or ${accept} it off.`,
  }));
  const ofUnnamed = [...unnamed].flatMap(([where, more]): Problem[] => {
    if (more.state === "absent" || (more.state === "unknown" && !mayServeOn)) return [];
    const found =
      more.state === "known"
        ? `that it counts ${formatConnections(more.value)} more than its host shows`
        : more.reason;
    const fix = `Compare its answer to srvr with ss -tnp on that host, and try again. Or ${accept} off whoever is there.`;
    return [{ code: "clients-unknown", where, found, expected, fix }];
  });
  return [...ofNamed, ...ofUnnamed];
}

/** The pause waits until nobody is connected from the writers' addresses. A consumer that keeps running stays connected. */
export function checkWriters({ consumers }: MigrationArgs, { ofConsumers }: SortedClients): Problem[] {
  return consumers.flatMap(({ name, writers }: ConsumerArgs) =>
    (writers?.addresses ?? [])
      .filter((address) => ofConsumers.some(({ peer, program }) => program && peer.address === address))
      .map((address) => ({
        code: "writer-address-of-consumer",
        where: `consumers.${name}.writers.addresses`,
        found: `${address}, from which a consumer itself is connected`,
        expected: "addresses that have no connection left once the writers are paused",
        fix: "Take it out. For a writer on that host, set acceptForeignClients: true, and let pause wait until it has ended.",
      })),
  );
}

/** `secure` is a claim. A connection on the other port would be cut off, and its address would not be changed. */
export function checkSecure(
  source: ClientPorts,
  { ofConsumers }: Pick<SortedClients, "ofConsumers">,
): Problem[] {
  const { tls } = source;
  if (!tls) return [];
  return [true, false].flatMap((isOnTls) => {
    const unclaimed = ofConsumers.filter(
      ({ own, program, consumers }) =>
        program &&
        (own.port === tls.securePort) === isOnTls &&
        consumers.every((one) => isSecure(one, source) !== isOnTls),
    );
    const [dialled, claimed] = isOnTls ? ["TLS", "plain"] : ["plain", "TLS"];
    return [...countByClient(unclaimed)].map(([where, count]): Problem => ({
      code: "consumer-on-other-port",
      where,
      found: `${formatConnections(count)} to the source's ${dialled} port`,
      expected: `only the ${claimed} port, which is the one that is repointed for its consumer`,
      fix: `${isOnTls ? "Set secure: true for" : "Make it dial the TLS port, or take secure out of"} that consumer. If it uses both ports, first make it use one. If this is another program, set runAs of the consumer.`,
    }));
  });
}
