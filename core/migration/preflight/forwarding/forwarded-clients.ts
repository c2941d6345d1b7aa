/**
 * Lists the clients that depend on the forwarding, which the hosts of the stopped ensemble provide after a live move.
 *
 * The proxies on those hosts remember every client address of the last week. That includes the declared consumers,
 * which came through the forwarding until they were repointed, and no longer need it. Those entries are left out.
 */
import type { Consumer } from "../../../consumers/drivers";
import { ask, assumeIfUnknown } from "../../../engine/ask";
import { isLoopback, readOwnAddresses } from "../../../host/addresses";
import {
  observeForwardedClients,
  type ForwardedClient,
  type ForwardedClients,
} from "../../../zookeeper/observation/forwarded-clients";
import type { EnsemblePair, Server } from "../../../zookeeper/server/ensemble";
import { listClientHosts } from "../../declared-consumers";
import type { MigrationContext } from "../../state/context";
import { findForwardingPair } from "../../state/forwarding";
import { isRepointed } from "../../state/state-table";

/** @returns undefined if neither ensemble should forward */
export async function listForwardedClients(context: MigrationContext): Promise<ForwardedClients | undefined> {
  const forwardingPair = findForwardingPair(context);
  return forwardingPair && listClientsForwardedBy(context, forwardingPair);
}

/** @param forwarders @default all servers of `pair.from` */
export async function listClientsForwardedBy(
  context: MigrationContext,
  pair: EnsemblePair,
  forwarders?: readonly Server[],
): Promise<ForwardedClients> {
  const [{ clients, unobserved }, repointedHosts] = await Promise.all([
    observeForwardedClients(pair, forwarders),
    listRepointedHosts(context),
  ]);
  const isObsolete = (client: ForwardedClient) =>
    repointedHosts.some((host) => wasLastSeenBeforeRepointing(client, host));
  return { clients: clients.filter((client) => !isObsolete(client)), unobserved };
}

/** A host of a consumer that has been repointed. */
interface RepointedHost {
  readonly name: string;
  readonly addresses: readonly string[];
  /** When the repointing ended, in milliseconds since the epoch. */
  readonly repointedAtMs: number;
}

async function listRepointedHosts(context: MigrationContext): Promise<RepointedHost[]> {
  const hostsByConsumer = await Promise.all(
    context.args.consumers.map((consumer) => listHostsIfRepointed(context, consumer)),
  );
  return hostsByConsumer.flat();
}

async function listHostsIfRepointed(
  { runtime, history }: MigrationContext,
  consumer: Consumer,
): Promise<RepointedHost[]> {
  const lastEntry = history.findLastRepointing(consumer.name)?.entries.at(-1);
  if (!lastEntry || !isRepointed(history.getConsumerState(consumer.name))) return [];
  const repointedAtMs = Date.parse(lastEntry.at);
  return Promise.all(
    listClientHosts(consumer).map(async ({ name, address }) => {
      // A host may connect from another address than the declared one. If it is down, only the declared address is
      // known.
      const interfaceAddresses = assumeIfUnknown(await ask(readOwnAddresses(runtime.host(name))), []);
      return { name, addresses: [address, ...interfaceAddresses], repointedAtMs };
    }),
  );
}

/** How much later a request may appear than it was sent, because of rounding and the time that the query takes. */
const LAST_SEEN_TOLERANCE_MS = 3_000;

/** Whether the client ran on that host, and has sent nothing through the forwarding since the host was repointed. */
function wasLastSeenBeforeRepointing(client: ForwardedClient, host: RepointedHost): boolean {
  const { isConnected, through: forwardingHost, address, lastSeen } = client;
  if (isConnected) return false;
  // If a forwarding host cannot be asked, its clients are known only as connections at the destination, without these
  // details.
  if (address === undefined || lastSeen === undefined) return false;
  // A client with a loopback address runs on the forwarding host itself.
  const isOnHost = isLoopback(address) ? host.name === forwardingHost : host.addresses.includes(address);
  return isOnHost && Date.parse(lastSeen) <= host.repointedAtMs + LAST_SEEN_TOLERANCE_MS;
}
