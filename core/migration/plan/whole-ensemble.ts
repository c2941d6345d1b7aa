/**
 * The entry to the plans that copy the whole ensemble, and the time limit of their write pause. A real rollback must cope with
 * hosts that are down, so `prepare/rollback.ts` builds its own `MoveFacts`.
 */
import type { ConsumerArgs } from "../../consumers/driver";
import type { Plan } from "../../engine/step";
import { chooseMigrationDonor } from "../../zookeeper/observation/donor";
import type { EnsembleFacts } from "../../zookeeper/observation/observe";
import { listServerNames } from "../../zookeeper/server/ensemble";
import { computeJoinTimeoutMs, countBytesToLoad } from "../../zookeeper/server/quorum";
import { cutover, MAX_CUTOVER_ATTEMPTS } from "../../zookeeper/steps/cutover/cutover";
import {
  isLiveMove,
  type EarlierMoveFacts,
  type MoveArgs,
  type MoveFacts,
  type ReachableHosts,
} from "../../zookeeper/steps/definition/move";
import { freeze } from "../../zookeeper/steps/fence/freeze";
import type { MigrationArgs } from "../inputs/args";
import type { MigrationFacts } from "../preflight/facts";
import type { ClosableSides } from "../preflight/network/closable";
import { roundUpToBound } from "./bounds";
import type { DataMove } from "./data-move";
import { planLiveMove } from "./live";
import { planSnapshotMove } from "./snapshot";

/**
 * `up` refuses a lease that differs from the reviewed one, so a few more megabytes of data must not change it. Rounding shortens the
 * lease by at most 15 s, which still leaves the servers enough time to start and elect a leader.
 */
const LEASE_UNIT_SECONDS = 30;

/** Plans the migration from facts that have passed the checks. */
export function planWholeEnsembleMigration(
  dataMove: DataMove,
  { sourceFacts, clients, earlierMoves }: MigrationFacts & { readonly earlierMoves?: EarlierMoveFacts },
  closable: ClosableSides | undefined,
): Plan {
  const donorFacts = chooseMigrationDonor(sourceFacts).chosen;
  if (!donorFacts) throw new Error("a source without a leader should have been refused");
  const facts: MoveFacts = {
    ...donorFacts,
    ...earlierMoves,
    leaseSeconds: computeSnapshotLeaseSeconds(dataMove.args, sourceFacts),
    isDestinationClosable: closable?.target,
    isOriginClosable: closable?.source,
    ...assumeAllHostsReachable(dataMove),
  };
  return planMove(toMoveArgs({ ...dataMove, clients }), facts);
}

/** Plans a move without contacting a host, as if the first server were the leader. */
export function planWholeEnsembleOffline(dataMove: DataMove): Plan {
  const [firstServer] = dataMove.from.servers;
  if (!firstServer) throw new Error("an ensemble without servers");
  const facts: MoveFacts = {
    donor: firstServer.name,
    donorDescription: "or whichever leads then",
    donorLeads: true,
    leaseSeconds: computeSnapshotLeaseSeconds(dataMove.args),
    ...assumeAllHostsReachable(dataMove),
  };
  return planMove(toMoveArgs(dataMove), facts);
}

/** Plans a move in either direction. The route decides, because a live rollback may have fallen back to a snapshot. */
export function planMove(moveArgs: MoveArgs, facts: MoveFacts): Plan {
  return isLiveMove(moveArgs) ? planLiveMove(moveArgs, facts) : planSnapshotMove(moveArgs, facts);
}

export function toMoveArgs(dataMove: DataMove): MoveArgs {
  const { route, from, to, args, consumerFence, clients } = dataMove;
  // Either this move forwards the clients of `from`, or the hosts of `to` may be forwarding theirs since an earlier move.
  const hasForwardedClients = route.forwards || to.mayForward;
  // Forwarded clients, and undeclared clients that the user has accepted, carry on with the sessions that they have.
  const keepsOtherSessions = args.acceptForeignClients || hasForwardedClients;
  return {
    route,
    from,
    to,
    consumerFence: [...consumerFence.check, ...consumerFence.stop],
    forwardedConsumers: dataMove.forwardedConsumers,
    resumeChecks: dataMove.resumeChecks,
    // This flag is stored in a step's params, where it is either `true` or absent.
    hasForwardedClients: hasForwardedClients ? true : undefined,
    makeZnodesPersistent: args.makeZnodesPersistent,
    keepsOtherSessions,
    consumerAddresses: clients?.consumerAndWriterAddresses,
    writerAddresses: args.consumers.flatMap(({ writers }: ConsumerArgs) => writers?.addresses ?? []),
  };
}

/**
 * Returns the lease of a move by snapshot, which has to outlast the destination's start.
 * @param from the observed ensemble that has the data. Absent for an offline plan.
 */
export function computeSnapshotLeaseSeconds(
  { maxPauseSeconds }: MigrationArgs,
  from?: EnsembleFacts,
): number {
  const sizes = (from?.servers ?? []).map(({ seen }) => (seen ? countBytesToLoad(seen) : 0));
  const dataBytes = roundUpToBound(Math.max(0, ...sizes));
  // Allow the time for one attempt at joining. If a follower's sync has to begin again, the move is aborted, because
  // clients are waiting.
  const joinMs = computeJoinTimeoutMs({ dataBytes, retries: 0 });
  return Math.max(maxPauseSeconds, Math.round(joinMs / 1000 / LEASE_UNIT_SECONDS) * LEASE_UNIT_SECONDS);
}

/** Returns a phrase for the preview's summary, such as `gives up after 5 s`, or none for a move that freezes no server. */
export function describePauseLimit({ maxPauseSeconds }: MigrationArgs, plan: Plan): string[] {
  if (cutover.isIn(plan)) return [`gives up after ${maxPauseSeconds} s (${MAX_CUTOVER_ATTEMPTS} attempts)`];
  const leaseSeconds = freeze.findParams(plan)?.leaseSeconds;
  return leaseSeconds === undefined ? [] : [`gives up after ${leaseSeconds} s`];
}

function assumeAllHostsReachable({ from, to }: DataMove): ReachableHosts {
  return { reachableFrom: listServerNames(from), reachableTo: listServerNames(to) };
}
