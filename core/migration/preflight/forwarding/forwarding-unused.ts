/**
 * After a live move, the hosts of the stopped ensemble forward their client port. This file refuses to end that
 * forwarding while clients still use it, which means that they are connected through it, or have been within the last
 * minute.
 *
 * The forwarding ends on two occasions, which differ in what the option `acceptForeignClients` waives:
 *
 * | occasion                           | hosts that forward | the option waives                                              |
 * | ---------------------------------- | ------------------ | -------------------------------------------------------------- |
 * | finalizing, which cannot be undone | the old hosts      | only a host that cannot list its clients, never a known client |
 * | any removal after a rollback       | the new hosts      | the whole check                                                |
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, moveOption, OR, SAME_COMMAND } from "../../../engine/remedy";
import { formatForwardedClients } from "../../../zookeeper/observation/format-forwarded-clients";
import type { ForwardedClient, ForwardedClients } from "../../../zookeeper/observation/forwarded-clients";
import type { MigrationContext } from "../../state/context";
import { findForwardingSide } from "../../state/forwarding";
import { offerCuttingOff } from "../clients/foreign-clients";
import { listForwardedClients } from "./forwarded-clients";
import { listReconnectingClients } from "./reconnecting-clients";

/** Runs before finalizing. */
export async function checkOldAddressesUnused(context: MigrationContext): Promise<Problem[]> {
  const { clients, unobserved: listingFailures } = (await listForwardedClients(context)) ?? NOTHING_FORWARDED;
  const clientProblems = formatCurrentClients(clients).map(oldAddressesInUseProblem);
  if (context.args.acceptForeignClients) return clientProblems;
  return [...listingFailures.map(offerCuttingOff), ...clientProblems];
}

/** Runs before the forwarding that a rollback has left on the new hosts is removed. */
export async function checkNewAddressesUnused(context: MigrationContext): Promise<Problem[]> {
  if (context.args.acceptForeignClients) return [];
  if (findForwardingSide(context.history) !== "target") return [];
  const { clients, unobserved: listingFailures } = (await listForwardedClients(context)) ?? NOTHING_FORWARDED;
  if (listingFailures.length > 0) return listingFailures.map(offerCuttingOff);

  const currentClients = formatCurrentClients(clients);
  if (currentClients.length > 0) return currentClients.map(newAddressesInUseProblem);
  // No proxy has a current client. But right after the rollback, clients may simply not have reconnected yet.
  const reconnecting = await listReconnectingClients(context);
  return reconnecting.map(newAddressesInUseProblem);
}

const NOTHING_FORWARDED: ForwardedClients = { clients: [], unobserved: [] };

/** Describes the clients that still count as users of the forwarding, having used it within the last minute. */
function formatCurrentClients(clients: readonly ForwardedClient[]): string[] {
  return formatForwardedClients(clients)
    .filter(({ isCurrent }) => isCurrent)
    .map(({ text }) => text);
}

const oldAddressesInUseProblem = defineProblem("old-addresses-in-use", (client: string) => ({
  where: "finalized",
  message:
    `a client has used the old addresses within the last minute: ${client}. ` +
    "Finalizing would remove the forwarding.",
  ...advise`Give it the new addresses, and restart it. If its DNS names lead to the new hosts already, run
        pulumi-zookeeper reconnect instead. pulumi-zookeeper status lists who is left. A minute after the last
        one has gone, run ${SAME_COMMAND} again.`,
}));

const newAddressesInUseProblem = defineProblem("new-addresses-in-use", (client: string) => ({
  where: "target",
  message:
    `a client has used the new addresses within the last minute: ${client}. ` +
    "The source is active, and removing the forwarding from the new hosts would cut this client off.",
  ...advise`Give it the old addresses, and restart it. If its DNS names lead to the old hosts again, run
    pulumi-zookeeper reconnect instead. pulumi-zookeeper status lists who is left. A minute after the last one
    has gone, run ${SAME_COMMAND} again. ${OR}Or set ${moveOption("acceptForeignClients", true)}, to cut it off.`,
}));
