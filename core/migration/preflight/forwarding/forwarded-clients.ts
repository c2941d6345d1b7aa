/**
 * After a live move, the hosts of the stopped ensemble forward their client port. This file lists the clients that still come
 * that way, and refuses to end the forwarding (by finalizing, or after a rollback) while they do.
 */
import { ask, assumeIfUnknown } from "../../../engine/ask";
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, moveOption, OR, SAME_COMMAND } from "../../../engine/remedy";
import { isLoopback, readOwnAddresses } from "../../../host/addresses";
import {
  formatForwardedClients,
  observeForwardedClients,
  type ForwardedClient,
  type ForwardedClients,
} from "../../../zookeeper/observation/forwarded-clients";
import { listClientHosts } from "../../declared-consumers";
import type { MigrationContext } from "../../state/context";
import { findForwardingPair, findForwardingSide } from "../../state/forwarding";
import { isRepointed } from "../../state/state-table";
import { offerCuttingOff } from "../clients/foreign-clients";
import { listReconnectingClients } from "./reconnecting-clients";

/** Lists the clients that have connected through forwarded addresses, or returns undefined if neither ensemble should forward. */
export async function listForwardedClients(context: MigrationContext): Promise<ForwardedClients | undefined> {
  const forwardingPair = findForwardingPair(context);
  if (!forwardingPair) return undefined;
  const [{ clients, unobserved }, repointed] = await Promise.all([
    observeForwardedClients(forwardingPair),
    listRepointedHosts(context),
  ]);
  // A consumer's own requests from before its repointing say nothing about who still needs the forwarding.
  const isObsolete = (client: ForwardedClient) => repointed.some((host) => wasRepointedSince(client, host));
  return { clients: clients.filter((client) => !isObsolete(client)), unobserved };
}

/** Refuses to finalize while clients use the old addresses, because finalizing removes the forwarding. */
export async function checkOldAddressesUnused(context: MigrationContext): Promise<Problem[]> {
  const { clients = [], unobserved = [] } = (await listForwardedClients(context)) ?? {};
  const unaccepted = context.args.acceptForeignClients ? [] : unobserved.map(offerCuttingOff);
  return [...unaccepted, ...reportClientsOfOldAddresses(clients)];
}

/** Refuses to end the forwarding that a rollback has left on the new hosts while clients use it, unless that is accepted. */
export async function checkNewAddressesUnused(context: MigrationContext): Promise<Problem[]> {
  if (context.args.acceptForeignClients || findForwardingSide(context.history) !== "target") return [];
  const { clients = [], unobserved = [] } = (await listForwardedClients(context)) ?? {};
  if (unobserved.length > 0) return unobserved.map(offerCuttingOff);
  const current = formatCurrentClients(clients);
  if (current.length > 0) return current.map(newAddressesInUseProblem);
  // No proxy has a current client. But right after the rollback, clients may simply not have reconnected yet.
  const reconnecting = await listReconnectingClients(context);
  return reconnecting.map(newAddressesInUseProblem);
}

interface RepointedHost {
  readonly name: string;
  readonly addresses: readonly string[];
  /** The latest time at which its consumer may have used a forwarded address, in milliseconds since the epoch. */
  readonly untilMs: number;
}

/** Whether the client was on that host, and has not been seen since the host's consumer was repointed. */
function wasRepointedSince(client: ForwardedClient, host: RepointedHost): boolean {
  const { isConnected, through: forwardingHost, address, lastSeen } = client;
  if (isConnected) return false;
  // Nothing is known about the client if its forwarding host is unreachable.
  if (address === undefined || lastSeen === undefined) return false;
  // A client with a loopback address runs on the forwarding host itself.
  const isOnHost = isLoopback(address) ? host.name === forwardingHost : host.addresses.includes(address);
  return isOnHost && Date.parse(lastSeen) <= host.untilMs;
}

/** How much later a request may appear than it was sent, because of rounding and the time that the query takes. */
const LAST_SEEN_TOLERANCE_MS = 3_000;

function listRepointedHosts({ runtime, args, history }: MigrationContext): Promise<RepointedHost[]> {
  const observations = args.consumers.flatMap((consumer) => {
    const repointedAt = history.findLastRepointing(consumer.name)?.entries.at(-1)?.at;
    if (repointedAt === undefined || !isRepointed(history.getConsumerState(consumer.name))) return [];
    const untilMs = Date.parse(repointedAt) + LAST_SEEN_TOLERANCE_MS;
    return listClientHosts(consumer).map(async ({ name, address }) => {
      const interfaceAddresses = assumeIfUnknown(await ask(readOwnAddresses(runtime.host(name))), []);
      return { name, addresses: [address, ...interfaceAddresses], untilMs };
    });
  });
  return Promise.all(observations);
}

function reportClientsOfOldAddresses(clients: readonly ForwardedClient[]): Problem[] {
  return formatCurrentClients(clients).map((client) => ({
    code: "old-addresses-in-use",
    where: "finalized",
    message:
      `a client has used the old addresses within the last minute: ${client}. ` +
      "Finalizing would remove the forwarding.",
    ...advise`Give it the new addresses, and restart it. If its DNS names lead to the new hosts already, run
        pulumi-zookeeper reconnect instead. pulumi-zookeeper status lists who is left. A minute after the last
        one has gone, run ${SAME_COMMAND} again.`,
  }));
}

const newAddressesInUseProblem = defineProblem("new-addresses-in-use", (client: string) => ({
  where: "target",
  message:
    `a client has used the new addresses within the last minute: ${client}. ` +
    "The source is active, and removing the forwarding from the new hosts would cut this client off.",
  ...advise`Give it the old addresses, and restart it. If its DNS names lead to the old hosts again, run
    pulumi-zookeeper reconnect instead. pulumi-zookeeper status lists who is left. A minute after the last one
    has gone, run ${SAME_COMMAND} again. ${OR}Or set ${moveOption("acceptForeignClients", true)}, to cut it off.`,
}));

/** Describes the clients that still count as users of the forwarding, having used it within the last minute. */
function formatCurrentClients(clients: readonly ForwardedClient[]): string[] {
  return formatForwardedClients(clients)
    .filter(({ isCurrent }) => isCurrent)
    .map(({ text }) => text);
}
