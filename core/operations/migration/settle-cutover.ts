/**
 * Finishes or undoes a move whose cutover was interrupted, for `pulumi-zookeeper recover` and the unattended recovery. How far the
 * move had got gives one of three decisions:
 *
 * - `finish`: its commit has begun, so the run is resumed.
 * - `undo`: its commit has not begun, so the run is undone.
 * - `finish or undo`: it is a _lossy rollback_, which gives up a broken target and restarts the source on its older data. It is finished
 *   if the operator's tokens still accept that loss, and undone if the target can serve all its data again.
 *
 * Acting on a decision can reveal that the opposite is needed. The decision is then _reversed_, and made again from the journal:
 *
 * - Finishing fails because the destination cannot be opened, and never was open. The commit is _withdrawn_, that is, recorded as
 *   never begun, so that the move can be undone.
 * - An undo finds that clients have already written to the destination. The move can then only be finished.
 *
 * These two findings exclude each other, so a decision is not reversed back and forth.
 */
import { isCausedBy } from "../../engine/advice";
import type { Consent } from "../../engine/consent";
import type { Move } from "../../engine/operation";
import { CannotUndo } from "../../engine/undo";
import { requireEditedCommandsTrusted } from "../../migration/declared-consumers";
import { requirePausedConsumersDeclared } from "../../migration/preflight/clients/check-consumers";
import { chooseResumeOrUndo } from "../../migration/prepare/interrupted-restart";
import { checkResume } from "../../migration/session/check-run";
import type { MigrationSession } from "../../migration/session/open";
import { requireHostNamesUnchanged } from "../../migration/session/renamed-hosts";
import type { History } from "../../migration/state/history";
import { decideRecovery, type RecoveryAction } from "../../migration/state/next-recovery";
import type { OperationRun } from "../../migration/state/operation-run";
import { DestinationNotOpened } from "../../zookeeper/steps/cutover/open-destination";
import { withUndoOnFailure } from "./failed-move";
import { undoToleratingDestinationFailures } from "./undo";
import { withdrawUnsafeCommit, withdrawUnsafeCommitForRecovery } from "./withdraw-commit";

type Outcome = "nothing interrupted" | "settled" | "reversed";

type MoveRun = OperationRun<Move>;

/**
 * A recovery's session has no tokens, and so accepts no loss.
 * @param rollbackConsent the one exception: tokens with which a lossy rollback may be finished
 * @returns false if the journal has no interrupted cutover
 */
export async function settleInterruptedCutover(
  session: MigrationSession,
  rollbackConsent?: Consent,
): Promise<boolean> {
  const noConsent = session.runtime.consent;
  let outcome = await attemptToSettle(session, rollbackConsent ?? noConsent);
  // After a reversal, the decision is `finish` or `undo`, and neither needs tokens.
  while (outcome === "reversed") outcome = await attemptToSettle(session, noConsent);
  return outcome === "settled";
}

async function attemptToSettle(session: MigrationSession, rollbackConsent: Consent): Promise<Outcome> {
  const decision = await decide(session);
  if (!decision) return "nothing interrupted";
  const { kind, run } = decision;
  switch (kind) {
    case "finish":
      return finishOrReverse(session, run);
    case "undo": {
      const { history } = await session.readContext();
      return reverseIfClientsHaveWritten(session, undoMove(session, run, history));
    }
    case "finish or undo":
      return reverseIfClientsHaveWritten(session, settleLossyRollback(session, run, rollbackConsent));
  }
}

/** Decides from the journal. But if the hosts show that an interrupted commit is unsafe to resume, that commit is withdrawn first. */
async function decide(session: MigrationSession): Promise<RecoveryAction | undefined> {
  const context = await session.readContext();
  const recordedDecision = decideRecovery(context);
  if (!recordedDecision) return undefined;
  requireHostNamesUnchanged(recordedDecision.run, session.args);
  await requireEditedCommandsTrusted(context);

  // The interrupted run may have left servers pinned, and those never resume by themselves. With this flag, a process that is told to
  // exit gives the session some time to end the pause. The flag lasts until a commit clears it, or until the session ends.
  session.runtime.state.isInPinWindow = true;

  await withdrawUnsafeCommitForRecovery(session, recordedDecision.run);
  // A withdrawal turns `finish` into `undo`. It does not end the move, so there is still something to decide.
  return decideRecovery(await session.readContext()) ?? recordedDecision;
}

async function finishOrReverse(session: MigrationSession, run: MoveRun): Promise<Outcome> {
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

/** An undo that finds clients' writes on the destination marks the move as past its point of no return, and throws `CannotUndo`. */
async function reverseIfClientsHaveWritten(
  session: MigrationSession,
  settling: Promise<void>,
): Promise<Outcome> {
  try {
    await settling;
    return "settled";
  } catch (error) {
    if (!(error instanceof CannotUndo)) throw error;
    session.progress.log(error.message);
    return "reversed";
  }
}

async function undoMove(session: MigrationSession, run: MoveRun, history: History): Promise<void> {
  const { to } = run.plan.operation;
  // If the move has paused a consumer that is no longer declared, the undo could not resume that consumer, and would end the run
  // that is the only record of its pause.
  requirePausedConsumersDeclared(session.args, history);
  session.progress.log(`the move to the ${to} was not committed, and is undone`);
  await undoToleratingDestinationFailures(session, run, { to });
}

async function settleLossyRollback(session: MigrationSession, run: MoveRun, consent: Consent): Promise<void> {
  const context = await session.readContext();
  // The tokens count for this one question. The steps still run without them.
  const contextWithTokens = { ...context, runtime: { ...context.runtime, consent } };
  const choice = await chooseResumeOrUndo(contextWithTokens, run);
  // A failure of the resumed rollback is not followed by an undo, which has just been ruled out.
  if (choice === "resume") await session.resume(run);
  else await undoMove(session, run, context.history);
}
