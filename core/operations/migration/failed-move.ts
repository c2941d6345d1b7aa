/**
 * Decides what happens when a move fails while its session still holds the lock. Normally the move is undone, so that the ensemble
 * which served before serves again (`undo-failed-move.ts`). In the following cases nothing is undone. The first row that applies decides.
 *
 * | case                                                   | why it is not undone                                             |
 * | ------------------------------------------------------ | ---------------------------------------------------------------- |
 * | a bug, or a lost lock                                  | this session must not go on; `runOperation` ends any write pause |
 * | an undo is known to be futile                          | see {@link findObstacleToUndo}                                   |
 * | the journal has no unfinished move                     | there is nothing to undo                                         |
 * | the commit has begun                                   | clients may have written to the destination                      |
 * | a rollback has got halfway, and was merely interrupted | the operator still needs it, and the next command continues it   |
 *
 * In every case the move ends with an error, which tells the operator the outcome (`move-errors.ts`).
 */
import { MigrationError, Refusal } from "../../engine/errors";
import { StepFailed } from "../../engine/execute";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import { CannotUndo } from "../../engine/undo";
import type { MigrationSession } from "../../migration/session/open";
import type { MoveState } from "../../migration/state/move-state";
import { MOVE_STATES } from "../../migration/state/state-table";
import { DestinationNotOpened } from "../../zookeeper/steps/cutover/open-destination";
import { PinNotReleased } from "../../zookeeper/steps/cutover/run-attempt";
import { FollowerNotRestarted } from "../../zookeeper/steps/rehearsal/trial-restart";
import { createPastPointOfNoReturnError, createRollbackStoppedHalfwayError } from "./move-errors";
import { undoFailedMove, type FailedMove } from "./undo-failed-move";

type Decision =
  | { readonly kind: "leave as it is"; readonly errorToThrow: Error }
  | { readonly kind: "undo"; readonly move: FailedMove };

/**
 * Runs a move, and handles its failure as described above.
 * @param to the move's destination
 */
export async function withUndoOnFailure(
  session: MigrationSession,
  to: ActiveSide,
  runMove: () => Promise<Run>,
): Promise<Run> {
  try {
    return await runMove();
  } catch (error) {
    const isBug = !(error instanceof MigrationError);
    const isLockLost = session.lost.aborted;
    if (isBug || isLockLost) throw error;

    const decision = await decideOnUndo(session, to, error);
    if (decision.kind === "leave as it is") throw decision.errorToThrow;
    const errorWithOutcome = await undoFailedMove(session, decision.move);
    throw errorWithOutcome;
  }
}

/** Follows the table from its second row on. */
async function decideOnUndo(
  session: MigrationSession,
  to: ActiveSide,
  error: MigrationError,
): Promise<Decision> {
  const obstacle = findObstacleToUndo(error);
  if (obstacle) return leaveAsItIs(obstacle);

  const { unfinishedMove: move } = await session.readHistory();
  if (!move) return leaveAsItIs(error);
  const { run, state } = move;

  // The commit has begun, but too few servers have opened, so no client was sent to the destination. `settle-cutover.ts` catches
  // this error, and may still take the commit back.
  if (error.cause instanceof DestinationNotOpened) return leaveAsItIs(error.cause);
  if (canOnlyBeFinished(state)) return leaveAsItIs(createPastPointOfNoReturnError(error, to));

  // A rollback that was refused is undone even halfway, because continuing it would only be refused again.
  const isInterruptedRollback = to === "source" && !isRefusal(error);
  if (isInterruptedRollback && isHalfway(state))
    return leaveAsItIs(createRollbackStoppedHalfwayError(error, state));

  return { kind: "undo", move: { run, state, to, error } };
}

function leaveAsItIs(errorToThrow: Error): Decision {
  return { kind: "leave as it is", errorToThrow };
}

/** Returns the error, or its cause, if that shows that an undo cannot succeed in this session. */
function findObstacleToUndo(error: MigrationError): Error | undefined {
  // Resuming an interrupted move may begin with an undo, in order to start over. That undo has found the move past its point of no
  // return. `activateSide` catches this error, and finishes the move instead.
  if (error instanceof CannotUndo) return error;
  // The follower that the rehearsal has restarted did not come back. An undo would only repeat the same start command.
  if (error.cause instanceof FollowerNotRestarted) return error.cause;
  // An aborted cutover could not reach the servers that it has pinned, and this session does not dial them again. `runOperation`
  // undoes the move afterwards, over new connections.
  if (error.cause instanceof PinNotReleased) return error.cause;
  return undefined;
}

function canOnlyBeFinished(state: MoveState): boolean {
  const actionOfNextUp = MOVE_STATES[state].up;
  return actionOfNextUp === "finish";
}

/** Whether a check has refused to go on, which a retry cannot fix. */
export function isRefusal(error: MigrationError): boolean {
  return error instanceof Refusal || (error instanceof StepFailed && error.cause instanceof Refusal);
}

/**
 * A rollback is halfway in two states:
 * - `consumers paused`: it has stopped the consumers from writing, but has not frozen the target.
 * - `restarting on own files`: it is giving up the target's data, and restarting the source on the source's older files.
 */
function isHalfway(state: MoveState): boolean {
  return state === "consumers paused" || state === "restarting on own files";
}
