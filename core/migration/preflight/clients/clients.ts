/**
 * Finds out whose each connection to an ensemble is. `foreign-clients.ts` judges the result. A connection belongs to
 * one of:
 * - a declared consumer;
 * - a *writer*, which is a program that the move pauses for a consumer, and is known only by its address;
 * - a client that a host of the other ensemble forwards, after a live move;
 * - anybody else, which makes it *foreign*.
 *
 * A `Client` is one connection that the server's host has `listed` among its sockets. A server may have more, which
 * cannot be classified. `completeness` says for each server whether it does, and is passed on unchanged.
 */
import type { ConsumerArgs } from "../../../consumers/driver";
import type { Client, Clients } from "../../../zookeeper/observation/clients";
import { selectConsumerClients } from "../../../zookeeper/observation/consumer-clients";
import type { EnsembleFacts } from "../../../zookeeper/observation/observe";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { listConsumerHosts } from "../../inputs/step-arguments";
import type { MigrationContext } from "../../state/context";
import { observeConnections } from "./observe-connections";

export interface ClassifiedClients extends Clients {
  /** Every address from which consumers or their writers may be connected. */
  readonly consumerAndWriterAddresses: readonly string[];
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
  const observed = await observeConnections(context, ensemble, facts);
  const { clients } = observed;

  const matches = matchConnectionsToConsumers(context, clients.listed);
  const consumerConnections = new Set(matches.flatMap(({ connections }) => connections));
  const writerAddresses = consumers.flatMap(({ writers }: ConsumerArgs) => writers?.addresses ?? []);

  const direct = clients.listed.filter((client) => !isForwarded(client, observed.forwarderAddresses));
  const foreign = direct
    .filter((client) => !consumerConnections.has(client))
    .filter((client) => !writerAddresses.includes(client.peer.address))
    .filter((client) => !isFromUnreachableConsumerHost(client, matches, observed.unreachableHosts));
  return {
    ...clients,
    consumerAndWriterAddresses: [...new Set([...writerAddresses, ...observed.consumerAddresses])],
    consumerHosts: listConnectedHosts(matches),
    ofConsumers: [...consumerConnections].map((client) => ({
      ...client,
      consumers: listCandidateConsumers(client, consumers, matches),
    })),
    direct,
    foreign,
  };
}

/** One consumer on one of its hosts, and the connections that may be its own there. */
interface ConsumerMatch {
  readonly consumer: string;
  readonly host: string;
  readonly connections: readonly Client[];
}

function matchConnectionsToConsumers(
  { runtime, args }: Context,
  clients: readonly Client[],
): ConsumerMatch[] {
  return listConsumerHosts(args).map((consumerHost) => ({
    consumer: consumerHost.consumer,
    host: consumerHost.host,
    connections: selectConsumerClients(runtime, consumerHost, clients),
  }));
}

/**
 * Whether the connection comes through the proxy on a host of the other ensemble.
 *
 * Normally the proxy has been asked for its connections, and each of them is marked as `forwarded`. If a proxy could
 * not be asked, only the connection's source address remains as a sign. Any connection from a forwarding host then
 * counts as forwarded, unless it was matched to a program there that has dialled this server directly, such as a
 * zkCli.sh on an old host.
 */
function isForwarded(client: Client, forwarderAddresses: readonly string[]): boolean {
  if (client.forwarded !== undefined) return true;
  const { own: serverEnd, peer: clientEnd, dialled: addressDialledByProgram } = client;
  const isFromForwardingHost = forwarderAddresses.includes(clientEnd.address);
  const hasDialledServerDirectly = addressDialledByProgram === serverEnd.address;
  return isFromForwardingHost && !hasDialledServerDirectly;
}

/**
 * On a consumer's unreachable host, the program behind a connection cannot be looked up. Such a connection does not
 * count as foreign, so that the host cannot block a rollback. `observeClients` reports the host in `completeness` instead.
 */
function isFromUnreachableConsumerHost(
  { program, origin: clientHost }: Client,
  matches: readonly ConsumerMatch[],
  unreachableHosts: readonly string[],
): boolean {
  if (program || clientHost === undefined) return false;
  return unreachableHosts.includes(clientHost) && matches.some(({ host }) => host === clientHost);
}

function listConnectedHosts(matches: readonly ConsumerMatch[]): string[] {
  const connected = matches.filter(({ connections }) => connections.length > 0);
  return [...new Set(connected.map(({ host }) => host))];
}

function listCandidateConsumers(
  client: Client,
  consumers: readonly ConsumerArgs[],
  matches: readonly ConsumerMatch[],
): ConsumerArgs[] {
  const owners = matches.filter(({ connections }) => connections.includes(client));
  const names = owners.map(({ consumer }) => consumer);
  return consumers.filter(({ name }) => names.includes(name));
}
