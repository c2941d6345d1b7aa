/**
 * Undoes a move that has just failed, once `failed-move.ts` has decided to do so:
 *
 * 1. Undo the move's steps. If the move has continued a standby whose copy is still usable, only the steps after the standby are
 *    undone, so that the next attempt need not copy the data again.
 * 2. Verify that the ensemble which served before serves again.
 * 3. Build the error that tells the operator what has failed, and where the data is.
 *
 * The undo resumes the consumers that this move has paused. Consumers that an earlier move has left paused stay so, because they may
 * be partly repointed.
 */
import { isCancellation } from "../../engine/cancellation";
import type { MigrationError } from "../../engine/errors";
import { findContinuation } from "../../engine/journal";
import type { ActiveSide, Move } from "../../engine/operation";
import { showProgress } from "../../engine/progress";
import type { MigrationSession } from "../../migration/session/open";
import type { MoveState } from "../../migration/state/move-state";
import type { OperationRun } from "../../migration/state/operation-run";
import { MOVE_STATES } from "../../migration/state/state-table";
import { listWaitingConsumers } from "../../migration/state/write-pause";
import { requireOutcomeVerified } from "../../migration/verification/require-outcome";
import {
  createCancelledError,
  createMoveUndoneError,
  createRollbackUndoneError,
  createUndoFailedError,
  type StandbyFate,
  type UndoOutcome,
} from "./move-errors";
import { canKeepStandby } from "./standby-copy";
import { undoToleratingDestinationFailures } from "./undo";

export interface FailedMove {
  readonly run: OperationRun<Move>;
  /** How far the move had got when it failed. */
  readonly state: MoveState;
  readonly to: ActiveSide;
  readonly error: MigrationError;
}

interface CompletedUndo {
  readonly isStandbyKept: boolean;
  /** The failures of the undo on the destination's hosts, which the next run cleans up. */
  readonly leftOvers: readonly string[];
}

/** @returns the error with which the move ends, whether or not the undo has succeeded */
export async function undoFailedMove(session: MigrationSession, move: FailedMove): Promise<Error> {
  const { to, error } = move;
  // This line is only shown briefly, because the final error repeats it.
  showProgress(session.progress, `${error.text}; undoing what was done`);

  // If the lock is lost during the undo, the session throws `LockLost` in place of our error. The operator must still learn why the
  // move has failed, so the session quotes `undoneFailure` in that case. The field stays set until the undo is verified.
  session.runtime.state.undoneFailure = error;
  let undo: CompletedUndo;
  try {
    undo = await undoSteps(session, move);
  } catch (undoError) {
    return createUndoFailedError(error, undoError as Error, to);
  }
  await requireOutcomeVerified(session, error);
  session.runtime.state.undoneFailure = undefined;

  const outcome = await readOutcome(session, move, undo);
  if (isCancellation(error) && outcome.stillPaused.length === 0) return createCancelledError(outcome, to);
  return to === "source" ? createRollbackUndoneError(outcome) : createMoveUndoneError(outcome);
}

async function undoSteps(session: MigrationSession, { run, to, error }: FailedMove): Promise<CompletedUndo> {
  const isStandbyKept = canKeepStandby(run, error) && (await session.revertToStandby(run));
  // Even an unsuccessful `revertToStandby` may have undone some steps, so the run is read from the journal again.
  const { pendingMove } = await session.readHistory();
  const leftOvers = isStandbyKept
    ? []
    : await undoToleratingDestinationFailures(session, pendingMove ?? run, { to, hasJustFailed: true });
  return { isStandbyKept, leftOvers };
}

async function readOutcome(
  session: MigrationSession,
  move: FailedMove,
  undo: CompletedUndo,
): Promise<UndoOutcome> {
  const consumerNames = session.args.consumers.map(({ name }) => name);
  return {
    cause: move.error,
    leftOvers: undo.leftOvers,
    stillPaused: listWaitingConsumers(await session.readHistory(), consumerNames),
    hadPausedConsumers: MOVE_STATES[move.state].pausedConsumers !== "none",
    standby: classifyStandby(move, undo),
  };
}

function classifyStandby({ run }: FailedMove, { isStandbyKept }: CompletedUndo): StandbyFate {
  const hasContinuedStandby = Boolean(findContinuation(run));
  if (!hasContinuedStandby) return "none";
  return isStandbyKept ? "kept" : "discarded";
}
