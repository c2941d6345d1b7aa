/**
 * Finishes or undoes a move whose cutover was interrupted, for `pulumi-zookeeper recover` and the unattended recovery. The move's
 * state decides which (`migration/state/state-table.ts`), but an attempt can reveal that the opposite is needed:
 *
 * | decision         | action                                               | reversed if                                          |
 * | ---------------- | ---------------------------------------------------- | ---------------------------------------------------- |
 * | `finish`         | resume the run                                       | the destination cannot be opened, and never was open |
 * | `undo`           | undo the run                                         | clients have already written to the destination      |
 * | `finish or undo` | either, for a rollback onto the source's older files | as for `undo`                                        |
 *
 * The two reasons exclude each other, so a decision is not reversed back and forth.
 *
 * To _withdraw_ a commit is to record it as never begun, so that its move can be undone. That is possible only as long as the commit
 * has opened no server to clients.
 */
import { isCausedBy } from "../../engine/advice";
import type { Consent } from "../../engine/consent";
import { getOppositeSide, type Move } from "../../engine/operation";
import { CannotUndo } from "../../engine/undo";
import { requireEditedCommandsTrusted } from "../../migration/declared-consumers";
import { requirePausedConsumersDeclared } from "../../migration/preflight/clients/check-consumers";
import { chooseResumeOrUndo } from "../../migration/prepare/interrupted-restart";
import { checkResume, requireHostNamesUnchanged } from "../../migration/session/check-run";
import type { MigrationSession } from "../../migration/session/open";
import type { MigrationContext } from "../../migration/state/context";
import type { History } from "../../migration/state/history";
import { decideRecovery } from "../../migration/state/next-recovery";
import type { OperationRun } from "../../migration/state/operation-run";
import { DestinationNotOpened } from "../../zookeeper/steps/cutover/commit";
import { withUndoOnFailure } from "./failed-move";
import { undoToleratingDestinationFailures, withdrawUnsafeCommit } from "./undo";

/** With `reversed`, the attempt has changed the move's state in the journal, and the move now needs the opposite action. */
type Outcome = "nothing interrupted" | "settled" | "reversed";

type MoveRun = OperationRun<Move>;

/**
 * @param rollbackConsent the tokens with which a rollback onto the source's older files may be finished. A recovery's session has no
 *   tokens, so the unattended recovery passes those of the `up` that has started it. They accept no other loss
 * @returns false if the journal has no interrupted cutover
 */
export async function settleInterruptedCutover(
  session: MigrationSession,
  rollbackConsent: Consent = session.runtime.consent,
): Promise<boolean> {
  let outcome = await attemptToSettle(session, rollbackConsent);
  // A reversed decision is `finish` or `undo`, neither of which needs the tokens.
  while (outcome === "reversed") outcome = await attemptToSettle(session, session.runtime.consent);
  return outcome === "settled";
}

async function attemptToSettle(session: MigrationSession, rollbackConsent: Consent): Promise<Outcome> {
  const context = await session.readContext();
  const firstDecision = decideRecovery(context);
  if (!firstDecision) return "nothing interrupted";
  requireHostNamesUnchanged(firstDecision.run, session.args);
  await requireEditedCommandsTrusted(context);
  // The interrupted run may have left servers pinned. While this flag is set, a process that is told to exit first waits a while.
  session.runtime.state.isInPinWindow = true;

  await withdrawCommitIfDestinationUnfit(session, firstDecision.run);
  // A withdrawal changes the move's state, and with it the decision.
  const { kind, run } = decideRecovery(await session.readContext()) ?? firstDecision;
  if (kind === "finish") return finishCutover(session, run);

  const currentContext = await session.readContext();
  try {
    const finishesRollback =
      kind === "finish or undo" && (await shouldFinishRollback(currentContext, run, rollbackConsent));
    if (finishesRollback) await session.resume(run);
    else await undoCutover(session, run, currentContext.history);
    return "settled";
  } catch (error) {
    if (!(error instanceof CannotUndo)) throw error;
    // The journal now shows the move as past its point of no return.
    session.progress.log(error.message);
    return "reversed";
  }
}

/**
 * `up` gives up a destination that has no leader only if the argument `active` names the side that the move was leaving. A recovery
 * wants whichever side can serve, so it decides as if `active` named that side.
 */
async function withdrawCommitIfDestinationUnfit(session: MigrationSession, run: MoveRun): Promise<void> {
  const origin = getOppositeSide(run.plan.operation.to);
  await withdrawUnsafeCommit(session.withArguments({ ...session.args, active: origin }));
}

async function finishCutover(session: MigrationSession, run: MoveRun): Promise<Outcome> {
  checkResume(run, session.args);
  try {
    await withUndoOnFailure(session, run.plan.operation.to, () => session.resume(run));
    return "settled";
  } catch (error) {
    if (!isCausedBy(error, DestinationNotOpened)) throw error;
    const isWithdrawn = await withdrawUnsafeCommit(session, { cannotOpen: true });
    if (!isWithdrawn) throw error;
    return "reversed";
  }
}

/** A rollback onto the source's older files gives up the target's data, so this is the one question for which the tokens count. */
async function shouldFinishRollback(
  context: MigrationContext,
  run: MoveRun,
  consent: Consent,
): Promise<boolean> {
  const runtimeWithTokens = { ...context.runtime, consent };
  return (await chooseResumeOrUndo({ ...context, runtime: runtimeWithTokens }, run)) === "resume";
}

async function undoCutover(session: MigrationSession, run: MoveRun, history: History): Promise<void> {
  const { to } = run.plan.operation;
  // If the move has paused a consumer that is no longer declared, the undo could not resume that consumer, and would end the run
  // that is the only record of its pause.
  requirePausedConsumersDeclared(session.args, history);
  session.progress.log(`the move to the ${to} was not committed, and is undone`);
  await undoToleratingDestinationFailures(session, run, { to });
}
