/**
 * Makes the side that `args.active` names the active one, from whatever state the journal records. `decideNextActions` turns
 * that state into a list of actions, and this file runs them: resume or undo an unfinished move, make a new move, finalize.
 *
 * `pulumi up` (`move.ts`) and `pulumi destroy` (`destroy.ts`) both call it, while they hold the lock.
 */
import type { Run } from "../../../engine/journal";
import type { ActiveSide, Move } from "../../../engine/operation";
import { showProgress } from "../../../engine/progress";
import { buildTimeline, formatTimeline, type PhaseSpan } from "../../../engine/timeline";
import { CannotUndo } from "../../../engine/undo";
import { dropCachedDiscovery } from "../../../migration/discovery/cache";
import type { ReviewedChoices } from "../../../migration/inputs/route";
import { toGoal } from "../../../migration/prepare/goal";
import { applyUndoConsent } from "../../../migration/prepare/undo-losses";
import { checkResume } from "../../../migration/session/check-run";
import type { MigrationSession } from "../../../migration/session/open";
import { readHistory, type History } from "../../../migration/state/history";
import { decideNextActions, type Action } from "../../../migration/state/next";
import type { OperationRun } from "../../../migration/state/operation-run";
import { checkBeforeActions } from "../checks";
import { withUndoOnFailure } from "../failed-move";
import { continueOrCopyAgain } from "../outdated-copy";
import { resumeMove } from "../resume";
import { appendUndoOffers } from "../undo-offers";
import { withdrawUnsafeCommit } from "../withdraw-commit";
import { runFinalize } from "./finalize";
import { runDeferred } from "./maintenance";
import { runMove } from "./new-move";
import { undoPendingMove } from "./undo-move";

export interface MoveResult {
  readonly active: ActiveSide;
  /** The timeline of the move that made this side active. Empty if nothing had to be moved. */
  readonly timeline: readonly PhaseSpan[];
  /** For describing the rollback. It may be partial: after a move, it has only that move's run. */
  readonly history: History;
}

export interface MoveOptions {
  /** The choices of the move's preview. @default the move chooses by itself */
  readonly reviewed?: ReviewedChoices;
}

interface ActivationOptions extends MoveOptions {
  /** Whether the migration is being deleted, so that a standby is undone too. @default false */
  readonly destroys?: boolean;
}

/** Runs the actions that {@link decideNextActions} returns for the session's arguments. */
export async function activateSide(
  session: MigrationSession,
  options: ActivationOptions,
): Promise<MoveResult> {
  const actions = await chooseActions(session, options);
  // Steps that an earlier run has deferred, because their hosts were down, come before any new action.
  if (actions.length > 0) await runDeferred(session);

  let lastRun: Run | undefined;
  try {
    lastRun = await runActions(session, actions, options.reviewed);
  } catch (error) {
    // The failed move may have been undone, so what this process has discovered about the hosts may no longer be true.
    dropCachedDiscovery(session.runtime.migration);
    if (!(error instanceof CannotUndo)) throw error;
    // An undo was refused, and the journal now shows the move as past its point of no return. Decide again: the new
    // actions finish that move and then copy the data back.
    session.progress.log(error.message);
    return activateSide(session, options);
  }

  return reportMove(session, lastRun);
}

async function chooseActions(
  session: MigrationSession,
  { destroys }: ActivationOptions,
): Promise<readonly Action[]> {
  // An interrupted move that would have to be finished can be undone after all in two cases. First, its commit is unsafe to resume and
  // has let no client in. The journal then records the commit as never begun.
  await withdrawUnsafeCommit(session);
  // Second, the operator has accepted the loss that the undo causes. That is not journaled, and only alters this copy of the history.
  const historyWithAcceptedUndo = await applyUndoConsent(await session.readContext());
  return decideNextActions(historyWithAcceptedUndo, { ...toGoal(session.args), destroys });
}

/** @returns the run of the last action, as {@link runAction} does */
async function runActions(
  session: MigrationSession,
  actions: readonly Action[],
  reviewed: ReviewedChoices | undefined,
): Promise<Run | undefined> {
  let lastRun: Run | undefined;
  for (const [position, action] of actions.entries()) {
    // The later actions are checked too, so that nothing is undone for the sake of a move that is then refused. The check is repeated
    // because each action changes the hosts.
    const remainingActions = actions.slice(position);
    await checkBeforeActions(await session.readContext(), remainingActions);
    lastRun = await runAction(session, action, reviewed);
  }
  return lastRun;
}

/**
 * Shows the timeline, if the last action was a move, and builds the result.
 * @param lastRun undefined if there was no action, or if the last one was an undo
 */
async function reportMove(session: MigrationSession, lastRun: Run | undefined): Promise<MoveResult> {
  const timeline = lastRun?.plan.operation.kind === "move" ? buildTimeline(lastRun) : [];
  if (timeline.length > 0) showProgress(session.progress, formatTimeline(timeline));
  // Writes may still be paused after a move, so the journal is not read again then. A history of that one run is enough.
  const runs = lastRun ? [lastRun] : await session.runs();
  return { active: session.args.active, timeline, history: readHistory(runs) };
}

/** Like {@link activateSide}. If a failure leaves a move that can only be undone at a loss, the error offers that undo. */
export async function activateSideOrOfferUndo(
  session: MigrationSession,
  options: MoveOptions,
): Promise<MoveResult> {
  try {
    return await activateSide(session, options);
  } catch (error) {
    throw await appendUndoOffers(session, error);
  }
}

/** @returns the run that was executed, or undefined after an undo */
async function runAction(
  session: MigrationSession,
  action: Action,
  reviewed: ReviewedChoices | undefined,
): Promise<Run | undefined> {
  switch (action.kind) {
    case "resume":
      return resumeOrCopyAgain(session, action.run, reviewed);
    // `tidy` completes an undo on the hosts that it could not reach.
    case "undo":
    case "tidy":
      await undoPendingMove(session, action.run);
      return undefined;
    case "move":
      return runMove(session, { to: action.to, reviewed });
    case "finalize":
      return runFinalize(session);
  }
}

/** Resumes the move. If its copy of the data turns out to be out of date, the move is undone, and a new one is made. */
function resumeOrCopyAgain(
  session: MigrationSession,
  run: OperationRun<Move>,
  reviewed: ReviewedChoices | undefined,
): Promise<Run | undefined> {
  const { to } = run.plan.operation;
  // Check outside `withUndoOnFailure`, which would treat the refusal as a failed step.
  checkResume(run, session.args);
  return continueOrCopyAgain(session, {
    continueMove: () => withUndoOnFailure(session, to, () => resumeMove(session, run)),
    ifCopyOutdated: () => runMove(session, { to, reviewed }),
  });
}
