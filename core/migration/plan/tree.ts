/**
 * Plans a move of subtrees over the client protocol, while both ensembles keep serving other clients. If a consumer
 * rebuilds its own data, nothing is copied.
 *
 * The plan backs up the destination's old content, copies the bulk while the consumers run, stops the consumers, copies
 * the difference, and verifies that both sides are equal. The bulk copy only shortens the pause; correctness depends on
 * the final copy alone.
 *
 * The rollback is the same plan with the sides swapped. Pure.
 */
import type { Move } from "../../engine/operation";
import type { Plan, Stage, Step } from "../../engine/step";
import { formatServers, listServerNames, type Ensemble } from "../../zookeeper/server/ensemble";
import { recordWriteBoundStep } from "../../zookeeper/steps/custody/own-znodes";
import { awaitQuorumStep } from "../../zookeeper/steps/service/await-quorum";
import { backUpDataStep } from "../../zookeeper/steps/tree/back-up-data";
import { copyBulkStep } from "../../zookeeper/steps/tree/copy-bulk";
import { verifyCopyStep } from "../../zookeeper/steps/tree/verify-copy";
import { getMemberAddresses } from "../inputs/sides";
import { getSourceTraits } from "../inputs/traits";

export interface TreeMoveArgs {
  readonly operation: Move;
  readonly from: Ensemble;
  readonly to: Ensemble;
  /** The names of servers that are not serving although a quorum is. The move skips them. @default none */
  readonly silent?: ReadonlySet<string>;
  /** Paths on the servers, without any chroot. Empty if a consumer rebuilds what it needs. */
  readonly roots: readonly string[];
  /** Subtrees that are ignored on both sides, such as the znodes where clients queue for a lock. */
  readonly excluded: readonly string[];
  /**
   * The roots that the migration uses on a target that somebody else has installed. The plan records the zxid of its
   * last write below them, so that later writes of others can be told from its own.
   * @default none
   */
  readonly borrowed?: readonly string[];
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
    ...(copiesData(move) ? planCopy(move, servingFrom, servingTo) : planStopWithoutCopy(move, servingFrom)),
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
    { phase: "prepare", steps: planRecordingOwnWrites(move, to, "record zxid after bulk") },

    // Stop the consumers, copy the difference, and verify that both sides are equal.
    ...move.fence.stop,
    { phase: "copy", steps: planRecordingOwnWrites(move, from, "record zxid before copy") },
    { phase: "copy", steps: [verifyCopyStep(subtrees)] },
    { phase: "copy", steps: planRecordingOwnWrites(move, to, "record zxid after copy") },
  ];
}

/** For a consumer that rebuilds its own data. */
function planStopWithoutCopy(move: TreeMoveArgs, from: Ensemble): Stage[] {
  return [
    ...move.fence.stop,
    { phase: "copy", steps: planRecordingOwnWrites(move, from, "record zxid before copy") },
  ];
}

function selectServing({ silent }: TreeMoveArgs, ensemble: Ensemble): Ensemble {
  return ensemble.selectServers(listServerNames(ensemble).filter((name) => !silent?.has(name)));
}

/** On an existing target, records the zxid at which this migration's writes end, to tell them from later writes of others. */
function planRecordingOwnWrites({ borrowed = [] }: TreeMoveArgs, ensemble: Ensemble, stepId: string): Step[] {
  const isExistingTarget = ensemble.side === "target" && borrowed.length > 0;
  if (!isExistingTarget || ensemble.servers.length === 0) return [];
  return [recordWriteBoundStep(ensemble, borrowed, stepId)];
}

/** Such as `copy /kafka from zk1, zk2 to zk4, zk5, without zk3, not serving`. */
function formatCopyTitle(move: TreeMoveArgs): string {
  const { roots, from, to } = move;
  const origin = formatServers(selectServing(move, from));
  const destination = formatServers(selectServing(move, to));
  const skipped = formatSkippedServers(move, [...from.servers, ...to.servers]);
  return `copy ${roots.join(", ")} from ${origin} to ${destination}${skipped}`;
}

function formatTitleWithoutCopy(move: TreeMoveArgs): string {
  const { from, to } = move;
  const destination = formatServers(selectServing(move, to));
  return `move no data from ${formatServers(from)} to ${destination}${formatSkippedServers(move, to.servers)}`;
}

/** The end of a title, which is empty if all of these servers serve. */
function formatSkippedServers({ silent }: TreeMoveArgs, servers: Ensemble["servers"]): string {
  const skipped = servers.filter(({ name }) => silent?.has(name));
  return skipped.length === 0 ? "" : `, without ${formatServers({ servers: skipped })}, not serving`;
}
