/**
 * Finds the target's clients that may still be reconnecting after a live rollback. They need the forwarding on the new hosts,
 * although no proxy has seen them yet.
 *
 * After a live move, the step `checkReconnected` runs in a run of its own, and records the clients that have not come back. That
 * record is trusted for {@link RECENT_REQUEST_SECONDS}, which is as long as a proxy counts a silent client as current.
 */
import type { Run } from "../../../engine/journal";
import { RECENT_REQUEST_SECONDS } from "../../../zookeeper/observation/forwarded-clients";
import { listForwarderAddresses } from "../../../zookeeper/observation/forwarder-addresses";
import { checkReconnected } from "../../../zookeeper/steps/cutover/check-reconnected";
import type { MigrationContext } from "../../state/context";
import type { History } from "../../state/history";

/** Returns one description for each address, such as `10.0.0.7, which has not been seen since the rollback`. */
export async function listReconnectingClients({ runtime, history }: MigrationContext): Promise<string[]> {
  const missing = listRecentlyMissingClients(history);
  if (missing.length === 0) return [];
  // Before the rollback, the old hosts forwarded their clients to the target, which saw them under the old hosts' addresses.
  // Such clients dial the old addresses, where the source serves again, so they need no forwarding now.
  const oldHostAddresses = await listForwarderAddresses({
    from: runtime.ensemble("source"),
    to: runtime.ensemble("target"),
  });
  const directClients = missing.filter(
    ({ address }) => address === undefined || !oldHostAddresses.includes(address),
  );
  return [...new Set(directClients.map(describeClient))];
}

interface MissingClient {
  /** Absent if the client's server denied the four-letter word `cons`. */
  readonly address?: string;
}

function listRecentlyMissingClients({ runs }: History): readonly MissingClient[] {
  // The search stops at the last move, because a check from before that move was about another cutover.
  const run = runs.findLast(({ plan }) => checkReconnected.isIn(plan) || plan.operation.kind === "move");
  if (!run) return [];
  const result = checkReconnected.findResult(run);
  if (!result || isOutdated(run)) return [];
  return result.missing;
}

function isOutdated({ begun }: Run): boolean {
  const secondsAgo = (new Date().getTime() - Date.parse(begun)) / 1000;
  return secondsAgo > RECENT_REQUEST_SECONDS;
}

function describeClient({ address }: MissingClient): string {
  return `${address ?? "somebody"}, which has not been seen since the rollback`;
}
