/**
 * Tells from the journal whether a partial move, or a consumer after it, has begun to write znodes on the target. Such znodes
 * are the migration's own, and must not be mistaken for those of another application that shares the target. Pure.
 */
import type { Run } from "../../engine/journal";
import type { History } from "./history";

/** Whether a move or a repointing has begun a step that replaces znodes on the destination. */
export function hasBegunWriting({ begunSteps }: Run): boolean {
  return begunSteps.some(({ role }) => role === "copy");
}

/**
 * A move by the strategy `none` copies nothing, and each consumer rebuilds its znodes on the target while it is repointed.
 * Returns whether such a repointing has begun to write, and has stopped while the move can still be undone.
 */
export function isRebuildingOnTarget({ undoableMove, interruptedRepointings }: History): boolean {
  return undoableMove?.plan.route?.strategy === "none" && interruptedRepointings.some(hasBegunWriting);
}
