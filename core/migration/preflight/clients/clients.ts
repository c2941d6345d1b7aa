/**
 * Lists the connections to an ensemble, and finds out whose each one is: a declared consumer's, a writer's that a consumer
 * pauses, one that a host of the other ensemble forwards, or a *foreign* client's. `foreign-clients.ts` judges the result.
 *
 * Only the connections that the servers' hosts show among their sockets can be classified. These are
 * `listed`. Whether a server may have more is in `completeness`, which is passed on unchanged.
 */
import type { ConsumerArgs } from "../../../consumers/driver";
import { askEach, listEvidence, RETHROW_FAILED } from "../../../engine/ask";
import { getOppositeSide } from "../../../engine/operation";
import type { Host } from "../../../host/contract";
import { listTcpConnections } from "../../../host/sockets";
import { listClientPorts } from "../../../zookeeper/config/client-ports";
import { selectConsumerClients } from "../../../zookeeper/observation/client-processes";
import { observeClients, type Client, type Clients } from "../../../zookeeper/observation/clients";
import { listForwarderAddresses } from "../../../zookeeper/observation/forwarded-clients";
import type { EnsembleFacts } from "../../../zookeeper/observation/observe";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { getAllConsumerHosts, listClientHosts } from "../../declared-consumers";
import { listConsumerHosts } from "../../inputs/step-arguments";
import type { MigrationContext } from "../../state/context";

export interface ClassifiedClients extends Clients {
  /** Every address from which consumers or their writers may be connected. */
  readonly addresses: readonly string[];
  /** Names of the consumers' hosts that are connected. */
  readonly consumerHosts: readonly string[];
  /**
   * The consumers' connections, each with all candidate consumers, because consumers on one host cannot always be
   * distinguished.
   */
  readonly ofConsumers: readonly (Client & { readonly consumers: readonly ConsumerArgs[] })[];
  /** The connections that are not forwarded by the other side, and so depend on this side's addresses. */
  readonly direct: readonly Client[];
  /**
   * Connections that belong to no consumer or writer and are not forwarded by the other side, including those without a
   * known process.
   */
  readonly foreign: readonly Client[];
}

type Context = Pick<MigrationContext, "runtime" | "args">;

export async function classifyClients(
  context: Context,
  ensemble: Ensemble,
  facts: EnsembleFacts,
): Promise<ClassifiedClients> {
  const { consumers } = context.args;
  const { clients, unreachableHosts, consumerAddresses, forwarderAddresses } = await observeConnections(
    context,
    ensemble,
    facts,
  );
  const consumersOnHosts = matchConnectionsToConsumers(context, clients.listed);
  const ofConsumers = new Set(consumersOnHosts.flatMap(({ connections }) => connections));
  const writerAddresses = consumers.flatMap(({ writers }: ConsumerArgs) => writers?.addresses ?? []);

  const direct = clients.listed.filter((client) => !isForwarded(client, forwarderAddresses));
  const foreign = direct
    .filter((client) => !ofConsumers.has(client))
    .filter((client) => !writerAddresses.includes(client.peer.address))
    .filter((client) => !isFromUnreachableConsumerHost(client, consumersOnHosts, unreachableHosts));
  return {
    ...clients,
    addresses: [...new Set([...writerAddresses, ...consumerAddresses])],
    consumerHosts: listConnectedHosts(consumersOnHosts),
    ofConsumers: [...ofConsumers].map((client) => ({
      ...client,
      consumers: listCandidateConsumers(client, consumers, consumersOnHosts),
    })),
    direct,
    foreign,
  };
}

/** Reads the ensemble's connections, and the addresses from which consumers and forwarding hosts would connect. */
async function observeConnections(context: Context, ensemble: Ensemble, facts: EnsembleFacts) {
  // After a live move, the hosts of the other ensemble may proxy their client port to this one.
  const otherSide = getOppositeSide(ensemble.side);
  const forwardingSide = ensemble.mayForward ? context.runtime.ensemble(otherSide) : undefined;
  const forwarders = forwardingSide?.servers ?? [];
  const hostsToScan = [...getAllConsumerHosts(context), ...forwarders.map(({ host }) => host)];
  const [{ unreachable, ...clients }, consumerAddresses, forwarderAddresses] = await Promise.all([
    observeClients(ensemble, facts, { hosts: hostsToScan, forwarders }),
    observeConsumerAddresses(context, ensemble),
    forwardingSide ? listForwarderAddresses({ from: forwardingSide, to: ensemble }) : [],
  ]);
  return { clients, unreachableHosts: unreachable, consumerAddresses, forwarderAddresses };
}

/**
 * Lists the declared address of each consumer's host, and the addresses that it really connects from, which may differ.
 */
async function observeConsumerAddresses({ runtime, args }: Context, ensemble: Ensemble): Promise<string[]> {
  const declaredHosts = args.consumers.flatMap(listClientHosts);
  const addressesByHost = await Promise.all(
    declaredHosts.map(async ({ name, address }) => {
      const localAddresses = await listLocalAddresses(runtime.host(name), listClientPorts(ensemble));
      return [address, ...localAddresses];
    }),
  );
  return addressesByHost.flat();
}

/** Lists the local addresses of a host's connections to these remote ports. An unreachable host has none. */
async function listLocalAddresses(host: Host, remotePorts: readonly number[]): Promise<string[]> {
  const answers = await askEach(
    remotePorts,
    (port) => listTcpConnections(host, { peer: port }),
    RETHROW_FAILED,
  );
  const connections = listEvidence(answers).flat();
  return connections.map(({ own: localEnd }) => localEnd.address);
}

/** One consumer on one of its hosts, and the connections that may be its own there. */
interface ConsumerOnHost {
  readonly consumer: string;
  readonly host: string;
  readonly connections: readonly Client[];
}

function matchConnectionsToConsumers(
  { runtime, args }: Context,
  clients: readonly Client[],
): ConsumerOnHost[] {
  return listConsumerHosts(args).map((consumerHost) => ({
    consumer: consumerHost.consumer,
    host: consumerHost.host,
    connections: selectConsumerClients(runtime, consumerHost, clients),
  }));
}

/** Whether a host of the other ensemble has forwarded the connection. */
function isForwarded(client: Client, forwarderAddresses: readonly string[]): boolean {
  // With a proxy, the connection has been traced back to the client's own connection to that proxy.
  const isProxied = client.forwarded !== undefined;
  if (isProxied) return true;

  // Otherwise a connection from a forwarding host counts as forwarded, unless a process there is known to have dialled
  // the server's own address.
  const { own: serverEnd, peer: clientEnd, dialled: dialledAddress } = client;
  const hasDialledServerItself = dialledAddress === serverEnd.address;
  return forwarderAddresses.includes(clientEnd.address) && !hasDialledServerItself;
}

/**
 * On a consumer's unreachable host, the program behind a connection cannot be looked up. Such a connection does not
 * count as foreign, so that the host cannot block a rollback. `observeClients` reports the host in `completeness` instead.
 */
function isFromUnreachableConsumerHost(
  { program, origin: clientHost }: Client,
  consumersOnHosts: readonly ConsumerOnHost[],
  unreachableHosts: readonly string[],
): boolean {
  if (program || clientHost === undefined) return false;
  return unreachableHosts.includes(clientHost) && consumersOnHosts.some(({ host }) => host === clientHost);
}

function listConnectedHosts(consumersOnHosts: readonly ConsumerOnHost[]): string[] {
  const connected = consumersOnHosts.filter(({ connections }) => connections.length > 0);
  return [...new Set(connected.map(({ host }) => host))];
}

function listCandidateConsumers(
  client: Client,
  consumers: readonly ConsumerArgs[],
  consumersOnHosts: readonly ConsumerOnHost[],
): ConsumerArgs[] {
  const matches = consumersOnHosts.filter(({ connections }) => connections.includes(client));
  const names = matches.map(({ consumer }) => consumer);
  return consumers.filter(({ name }) => names.includes(name));
}
