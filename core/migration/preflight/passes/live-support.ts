/**
 * The second pass of a migration's checks (`../migration-checks.ts`): what a live move needs beyond a move by snapshot.
 * With `strategy: auto`, the move is live unless these checks find a problem.
 *
 * This pass is skipped if there is nothing to choose, as with `strategy: live`. So once a move is known to be live,
 * later passes run the same checks, and then refuse it: `chosen-route.ts` runs `LIVE_CHECKS`, and `slow-checks.ts` runs
 * the slow ones.
 */
import type { Problem } from "../../../engine/errors";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { checkFirewalls } from "../../../zookeeper/server/firewall-checks";
import { checkReplicationCanKeepUp } from "../data/load";
import { checkTargetKnowsAclSchemes } from "../data/snapshot-checks";
import { memoizePerObservation, type ObservedMigration } from "../facts";
import { checkReservedAddress } from "../network/check-reserved-address";
import { tryQuorumPort } from "../network/try-quorum-port";
import { concurrently, runChecks, type Check } from "../run-checks";
import {
  checkContainersCanBlockClients,
  checkNoLocalSessions,
  checkTargetCanReplicate,
  findReplicationBlocker,
} from "../settings/check-live";
import { checkTargetCanSuspendExpiry } from "../settings/expiry";

/** Returns the problems that rule out a live move but not a snapshot move. */
export async function checkLiveSupport(move: ObservedMigration): Promise<Problem[]> {
  const problems = await runChecks(LIVE_CHECKS, move);
  return problems.length > 0 ? problems : runSlowLiveChecks(move);
}

export const LIVE_CHECKS: readonly Check[] = [
  ({ sourceFacts, clients }) => checkContainersCanBlockClients(sourceFacts, clients.listed),
  ({ args, target }) => checkTargetCanReplicate(target, args.target),
  ({ args, sourceFacts }) => checkNoLocalSessions(sourceFacts, args.target),
];

/** A preview asks for these checks in two passes, but they run only once. */
export const runSlowLiveChecks = memoizePerObservation((move: ObservedMigration) =>
  runChecks(SLOW_LIVE_CHECKS, move),
);

/** The checks that read the source's data, or try something on the hosts. */
const SLOW_LIVE_CHECKS: readonly Check[] = [
  checkTargetKnowsAclSchemes,
  checkTargetCanSuspendExpiry,
  // Some of these connect to the servers, but none lists their clients.
  concurrently(
    checkReplicationCanKeepUp,
    // The destination of a live move needs a firewall to keep clients out. In a rollback that is the source, so both
    // sides are checked.
    ({ source, target }) => checkFirewalls([...source.servers, ...target.servers]),
    // A live rollback connects to the source's quorum port.
    ({ source, sourceFacts }) => (canRollBackLive(source) ? tryQuorumPort(source, sourceFacts) : []),
    checkReplicasAtReservedAddress,
  ),
];

/** Whether the source could receive a live copy. If not, a rollback is by snapshot. */
export function canRollBackLive(source: Ensemble): boolean {
  return !findReplicationBlocker(source);
}

/**
 * While a server receives a live copy, this tool reaches it only at the reserved address. That concerns the target's
 * servers now, and the source's in a live rollback.
 */
function checkReplicasAtReservedAddress({ args, source }: ObservedMigration): Promise<Problem[]> {
  // `checkReservedAddress` tries the given servers of the source, and also checks the settings of the target.
  const noServers = source.selectServers([]);
  return checkReservedAddress(canRollBackLive(source) ? source : noServers, args.target);
}
