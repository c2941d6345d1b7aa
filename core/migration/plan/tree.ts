/**
 * Plans a move of subtrees over the client protocol, while both ensembles keep serving other clients. If a consumer
 * rebuilds its own data, nothing is copied.
 *
 * The plan backs up the destination's old content, copies the bulk while the consumers run, stops the consumers, copies
 * the difference, and verifies that both sides are equal. The bulk copy only shortens the pause; correctness depends on
 * the final copy alone.
 *
 * The rollback is the same plan with the sides swapped.
 *
 * On a target that somebody else has installed, other applications may later write below the same roots, and their znodes
 * must never be deleted as ours. So whenever we or our consumers have finished writing there, the plan records the
 * target's zxid as the *write bound*. A znode that was last written up to that zxid is ours. Pure.
 */
import type { Move } from "../../engine/operation";
import type { Plan, Stage, Step } from "../../engine/step";
import { formatServers, listServerNames, type Ensemble } from "../../zookeeper/server/ensemble";
import { recordWriteBoundStep } from "../../zookeeper/steps/custody/own-znodes";
import { awaitQuorumStep } from "../../zookeeper/steps/service/await-quorum";
import { backUpDataStep } from "../../zookeeper/steps/tree/back-up-data";
import { checkAccessStep, type ConsumerAccess } from "../../zookeeper/steps/tree/check-access";
import { copyBulkStep } from "../../zookeeper/steps/tree/copy-bulk";
import { copyRestAndVerifyStep } from "../../zookeeper/steps/tree/verify-copy";
import { getMemberAddresses } from "../inputs/sides";
import { getSourceTraits } from "../inputs/traits";

export interface TreeMoveArgs {
  readonly operation: Move;
  readonly from: Ensemble;
  readonly to: Ensemble;
  /** The names of servers that are not serving although a quorum is. The move skips them. @default none */
  readonly notServing?: ReadonlySet<string>;
  /** Paths on the servers, without any chroot. Empty if a consumer rebuilds what it needs. */
  readonly roots: readonly string[];
  /** Subtrees that are ignored on both sides, such as the znodes where clients queue for a lock. */
  readonly excluded: readonly string[];
  /** The roots that the migration uses on a target that somebody else has installed. @default none */
  readonly borrowed?: readonly string[];
  /** What the consumers must be allowed to do on the destination. @default nothing */
  readonly consumerAccess?: readonly ConsumerAccess[];
  /** The consumers' stages: checks that run before anything is copied, and steps that stop the consumers. */
  readonly fence: { readonly check: readonly Stage[]; readonly stop: readonly Stage[] };
}

export function planTreeMove(move: TreeMoveArgs): Plan {
  const servingFrom = selectServing(move, move.from);
  const servingTo = selectServing(move, move.to);
  const [firstServer] = servingTo.servers;
  if (!firstServer) throw new Error("an ensemble without servers");
  const stages: Stage[] = [
    { phase: "prepare", steps: [awaitQuorumStep(servingTo, firstServer)] },
    ...move.fence.check,
    ...(copiesData(move)
      ? planCopy(move, servingFrom, servingTo)
      : planStopWithoutCopy(move, servingFrom, servingTo)),
  ];
  return {
    title: copiesData(move) ? formatCopyTitle(move) : formatTitleWithoutCopy(move),
    operation: move.operation,
    sourceTraits: getSourceTraits(move),
    members: getMemberAddresses(move),
    stages: stages.filter(({ steps }) => steps.length > 0),
  };
}

function copiesData({ roots }: TreeMoveArgs): boolean {
  return roots.length > 0;
}

function planCopy(move: TreeMoveArgs, from: Ensemble, to: Ensemble): Stage[] {
  const subtrees = { from, to, roots: move.roots, excluded: move.excluded };
  return [
    // Back up the destination's subtrees, and copy the bulk while the consumers still write.
    { phase: "prepare", steps: [backUpDataStep(subtrees)] },
    { phase: "prepare", steps: [copyBulkStep(subtrees)] },
    ...planBoundAfterCopy(move, to, { phase: "prepare", stepId: "record zxid after bulk" }),

    // Stop the consumers, copy the difference, and verify that both sides are equal.
    planAccessCheck(move, to),
    ...move.fence.stop,
    ...planBoundAfterConsumersStop(move, from),
    { phase: "copy", steps: [copyRestAndVerifyStep(subtrees)] },
    ...planBoundAfterCopy(move, to, { phase: "copy", stepId: "record zxid after copy" }),
  ];
}

/** For a consumer that rebuilds its own data. */
function planStopWithoutCopy(move: TreeMoveArgs, from: Ensemble, to: Ensemble): Stage[] {
  return [planAccessCheck(move, to), ...move.fence.stop, ...planBoundAfterConsumersStop(move, from)];
}

/** A target that we install has no owner who could have restricted it, and may not even run yet. */
function planAccessCheck({ roots, borrowed = [], consumerAccess = [] }: TreeMoveArgs, to: Ensemble): Stage {
  const isMigration = to.side === "target";
  const access = { borrowed: isMigration ? borrowed : [], copied: roots, consumers: consumerAccess };
  const isNeeded = isMigration ? !to.managed : consumerAccess.length > 0;
  return { phase: "prepare", steps: isNeeded ? [checkAccessStep(to, access)] : [] };
}

/** In a migration, it is the copy that writes to the target. */
function planBoundAfterCopy(
  move: TreeMoveArgs,
  to: Ensemble,
  { phase, stepId }: { readonly phase: Stage["phase"]; readonly stepId: string },
): Stage[] {
  const isMigration = to.side === "target";
  return isMigration ? [{ phase, steps: planWriteBound(move, to, stepId) }] : [];
}

/** In a rollback, it is our consumers that have been writing to the target, until they are stopped. */
function planBoundAfterConsumersStop(move: TreeMoveArgs, from: Ensemble): Stage[] {
  const isRollback = from.side === "target";
  return isRollback ? [{ phase: "copy", steps: planWriteBound(move, from, "record zxid before copy") }] : [];
}

function planWriteBound({ borrowed = [] }: TreeMoveArgs, target: Ensemble, stepId: string): Step[] {
  const hasBorrowedRoots = borrowed.length > 0;
  if (!hasBorrowedRoots || target.servers.length === 0) return [];
  return [recordWriteBoundStep(target, borrowed, stepId)];
}

function selectServing({ notServing }: TreeMoveArgs, ensemble: Ensemble): Ensemble {
  return ensemble.selectServers(listServerNames(ensemble).filter((name) => !notServing?.has(name)));
}

/** Such as `copy /kafka from zk1, zk2 to zk4, zk5, without zk3, not serving`. */
function formatCopyTitle(move: TreeMoveArgs): string {
  const { roots, from, to } = move;
  const origin = formatServers(selectServing(move, from));
  const destination = formatServers(selectServing(move, to));
  const suffix = formatNotServing(move, [...from.servers, ...to.servers]);
  return `copy ${roots.join(", ")} from ${origin} to ${destination}${suffix}`;
}

function formatTitleWithoutCopy(move: TreeMoveArgs): string {
  const { from, to } = move;
  const destination = formatServers(selectServing(move, to));
  return `move no data from ${formatServers(from)} to ${destination}${formatNotServing(move, to.servers)}`;
}

/** The end of a title, which is empty if all of these servers serve. */
function formatNotServing({ notServing }: TreeMoveArgs, servers: Ensemble["servers"]): string {
  const omitted = servers.filter(({ name }) => notServing?.has(name));
  return omitted.length === 0 ? "" : `, without ${formatServers({ servers: omitted })}, not serving`;
}
