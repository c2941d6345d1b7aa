/**
 * `pulumi-zookeeper recover`: ends the write pause of an interrupted cutover, by finishing or undoing its move. It never plans a move
 * or repoints a consumer. The unattended recovery is built from the same parts.
 */
import type { Consent } from "../../../engine/consent";
import { MigrationError } from "../../../engine/errors";
import { isCausedBy } from "../../../engine/execution/run-errors";
import { CannotUndo } from "../../../engine/execution/undo";
import { getOppositeSide, type Move } from "../../../engine/operation";
import { advise, UP } from "../../../engine/remedy";
import { BEST_EFFORT } from "../../../engine/step";
import { requireEditedCommandsTrusted } from "../../../migration/declared-consumers";
import { omitLossTokens, type MigrationArgs } from "../../../migration/inputs/args";
import { withShortConnectTimeouts } from "../../../migration/inputs/hosts";
import { requirePausedConsumersDeclared } from "../../../migration/preflight/clients/check-consumers";
import { listDeferredSteps, planDeferredSteps } from "../../../migration/prepare/deferred";
import { chooseResumeOrUndo } from "../../../migration/prepare/interrupted-restart";
import { planForwardingRepair } from "../../../migration/prepare/maintenance";
import { requireMovesJournaled } from "../../../migration/prepare/missing-journal";
import { checkResume, requireHostNamesUnchanged } from "../../../migration/session/check-run";
import { withMigrationSession, type MigrationSession } from "../../../migration/session/open";
import type { Caller } from "../../../migration/session/progress";
import type { RecoveryProcess } from "../../../migration/session/recovery-process";
import {
  listPausedConsumers,
  toDeclaredConsumers,
  type MigrationContext,
} from "../../../migration/state/context";
import type { History } from "../../../migration/state/history";
import { decideRecovery } from "../../../migration/state/next";
import type { OperationRun } from "../../../migration/state/operation-run";
import { findWritePauseInJournal } from "../../../migration/state/write-pause";
import { verifyMigration } from "../../../migration/verification/verification";
import { awaitConfirmedWrite } from "../../../zookeeper/server/probe";
import { DestinationNotOpened } from "../../../zookeeper/steps/cutover/commit";
import { arm, readArmedFence } from "../../../zookeeper/steps/fence/arm";
import { openPort } from "../../../zookeeper/steps/fence/client-port";
import { withUndoOnFailure } from "../unfinished/failed-move";
import { undoToleratingDestinationFailures, withdrawUnsafeCommit } from "../unfinished/undo";
import { withKnownHistory } from "./known-journal";

/** How long the recovered ensemble may take to confirm a test write. */
const CONFIRM_TIMEOUT_MS = 30_000;

/** A recovery has done all that it may do, and writes are still paused. Repeating it does not help. */
export class RecoveryIncomplete extends MigrationError {}

/** @throws RecoveryIncomplete if ZooKeeper or a consumer still cannot write */
export function recoverWrites(configured: MigrationArgs, caller: Caller): Promise<void> {
  return withRecoverySession(configured, caller, async (session) => {
    await requireMovesJournaled(await session.readContext());
    const wasInterrupted = await settleInterruptedCutover(session);
    const hasActed = wasInterrupted || (await completeOnMissedHosts(session));
    if (!hasActed) session.progress.log("no cutover was interrupted, and nothing was changed");
    await requireWritesResumed(session, { sendsTestWrite: hasActed });
  });
}

/**
 * Takes the lock for a recovery. The session accepts no loss, because its arguments are those of the last `up`, and may have a token
 * that the operator has removed since. It also gives up quickly on hosts that are down, because clients are waiting.
 */
export function withRecoverySession<T>(
  args: MigrationArgs,
  caller: Caller,
  act: (session: MigrationSession) => Promise<T>,
): Promise<T> {
  return withMigrationSession(omitLossTokens(withShortConnectTimeouts(args)), caller, act);
}

/**
 * Finishes the move if its commit has begun, and undoes it otherwise. Acting on that decision can reveal that the opposite is needed:
 * - Finishing fails because the destination cannot be opened, and never was open. The commit is withdrawn, so that it can be undone.
 * - An undo finds that clients have already written to the destination. The move can then only be finished.
 *
 * These two findings exclude each other, so the repetition comes to an end.
 *
 * @param session a recovery's session, which accepts no loss
 * @param rollbackConsent the one exception: tokens with which a rollback that gives up the target's data may be finished
 * @returns false if the journal has no interrupted cutover
 */
export async function settleInterruptedCutover(
  session: MigrationSession,
  rollbackConsent?: Consent,
): Promise<boolean> {
  const sessionConsent = session.runtime.consent;
  let outcome = await attemptToSettle(session, rollbackConsent ?? sessionConsent);
  // A repeated decision is `finish` or `undo`, and neither needs tokens.
  while (outcome === "decide again") outcome = await attemptToSettle(session, sessionConsent);
  return outcome === "settled";
}

type Outcome = "nothing interrupted" | "settled" | "decide again";

async function attemptToSettle(session: MigrationSession, rollbackConsent: Consent): Promise<Outcome> {
  const context = await session.readContext();
  const firstDecision = decideRecovery(context);
  if (!firstDecision) return "nothing interrupted";

  requireHostNamesUnchanged(firstDecision.run, session.args);
  await requireEditedCommandsTrusted(context);

  // The interrupted run may have left servers pinned, and those never resume by themselves. With this flag, a process that is told to
  // exit gives the session some time to end the pause. The flag lasts until a commit clears it, or until the session ends.
  session.runtime.state.isInPinWindow = true;

  // `pulumi up` gives up a destination that merely has no leader only if `active` asks for the origin. A recovery wants whichever
  // side can serve, so it always decides as if `active` did.
  const origin = getOppositeSide(firstDecision.run.plan.operation.to);
  await withdrawUnsafeCommit(session.withArguments({ ...session.args, active: origin }));

  // A withdrawal turns `finish` into `undo`, so the journal is asked again. Should it call for nothing now, the first decision stands.
  const { kind, run } = decideRecovery(await session.readContext()) ?? firstDecision;
  if (kind === "finish") return finishMove(session, run);

  try {
    if (kind === "undo") await undoMove(session, run, (await session.readContext()).history);
    else await settleLossyRollback(session, run, rollbackConsent);
    return "settled";
  } catch (error) {
    // An undo that finds clients' writes on the destination journals the move as past its point of no return.
    if (!(error instanceof CannotUndo)) throw error;
    session.progress.log(error.message);
    return "decide again";
  }
}

type MoveRun = OperationRun<Move>;

async function finishMove(session: MigrationSession, run: MoveRun): Promise<Outcome> {
  checkResume(run, session.args);
  try {
    // Past the commit, `withUndoOnFailure` undoes nothing. It only turns a failure into the error that explains this state.
    await withUndoOnFailure(session, run.plan.operation.to, () => session.resume(run));
    return "settled";
  } catch (error) {
    if (!isCausedBy(error, DestinationNotOpened)) throw error;
    // The commit was not withdrawn before. The failure to open the destination is a new reason to do so.
    const isWithdrawn = await withdrawUnsafeCommit(session, { cannotOpen: true });
    if (!isWithdrawn) throw error;
    return "decide again";
  }
}

async function undoMove(session: MigrationSession, run: MoveRun, history: History): Promise<void> {
  const { to } = run.plan.operation;
  // If the move has paused a consumer that is no longer declared, the undo could not resume that consumer, and would end the run
  // that is the only record of its pause.
  requirePausedConsumersDeclared(session.args, history);
  session.progress.log(`the move to the ${to} had not reached its point of no return, and is undone`);
  await undoToleratingDestinationFailures(session, run, { to });
}

/**
 * The rollback gives up a broken target, and restarts the source on its older data. It is finished if the operator's tokens still
 * accept that loss, and undone if the target can serve all its data again.
 */
async function settleLossyRollback(session: MigrationSession, run: MoveRun, consent: Consent): Promise<void> {
  const context = await session.readContext();
  // The tokens count for this one question. The steps still run without them.
  const contextWithTokens = { ...context, runtime: { ...context.runtime, consent } };
  const choice = await chooseResumeOrUndo(contextWithTokens, run);
  // A failure of the resumed rollback is not followed by an undo, which has just been ruled out.
  if (choice === "resume") await session.resume(run);
  else await undoMove(session, run, context.history);
}

/**
 * @param options.sendsTestWrite false for an ensemble that the recovery has not touched
 * @throws RecoveryIncomplete if ZooKeeper or a consumer still cannot write
 */
export async function requireWritesResumed(
  session: MigrationSession,
  { sendsTestWrite }: { readonly sendsTestWrite: boolean },
): Promise<void> {
  const { progress } = session;
  const context = await session.readContext();
  const { side, open, findings } = await verifyMigration(context, { isEndOfOperation: true });

  const problems = findings.filter(({ level }) => level === "critical").map(({ text }) => text);
  if (problems.length === 0 && sendsTestWrite) {
    const servers = open.map(({ server }) => server);
    const hasWritten = await awaitConfirmedWrite(servers, CONFIRM_TIMEOUT_MS);
    if (!hasWritten) problems.push(`The ${side} has confirmed no test write. Check its servers' logs.`);
  }
  const acceptsWrites = problems.length === 0;
  if (acceptsWrites) progress.log(`the ${side} accepts writes`);

  // Only the journal shows a pause such as a consumer's. What it says about frozen servers is ignored, as they were just observed.
  const pause = findWritePauseInJournal(context.history, toDeclaredConsumers(session.args));
  if (pause && pause.cause !== "frozen servers") problems.push(`${pause.headline}.`);
  if (problems.length > 0)
    throw new RecoveryIncomplete("writes-not-recovered", problems.join("\n"), {
      advice: acceptsWrites
        ? advise`${"\n"}ZooKeeper accepts writes on the ${side}, which is all that recover does. To finish the rest, run ${UP}. If the stack is locked, run pulumi cancel first.`
        : advise`${"\n"}The recover command only ends an interrupted cutover. Fix what is listed above, and run ${UP} to finish the rest.`,
    });
  if (sendsTestWrite)
    progress.writes?.({ state: "resumed", subject: `ZooKeeper on the ${side}`, at: new Date() });
}

/**
 * If this command has made a cutover and hosts have missed it, a background process waits for them until its time is up. The
 * operation does not, because they may be gone for good.
 */
export async function awaitMissedHostsInBackground(
  args: MigrationArgs,
  recoveryProcess: RecoveryProcess,
): Promise<void> {
  if (!recoveryProcess.hasSeenPauseInThisCommand) return;
  const missedHosts = await withKnownHistory(args, listMissedHosts);
  if (missedHosts.length === 0) return;

  const notice = await recoveryProcess.handOver();
  recoveryProcess.caller.log(
    `warning: ${missedHosts.join(", ")} missed the end of the cutover, so clients may get no answer there. ${notice}`,
  );
}

/** Runs the deferred steps on the hosts that are back. @returns whether it has run anything */
export async function completeOnMissedHosts(session: MigrationSession): Promise<boolean> {
  const context = await session.readContext();
  // Deferred steps normally wait for the next `pulumi up`, and are urgent only if clients are waiting for them. Paused consumers may
  // be: they are not resumed while a host of the old side is back with its server running, and a deferred step stops that server.
  const isUrgent = listMissedHosts(context).length > 0 || listPausedConsumers(context).length > 0;
  if (!isUrgent) return false;

  // `planDeferredSteps` takes its goal from `args.active`. If that names the side without the data, it would prepare the next move.
  const argsForActiveSide = { ...context.args, active: context.history.active };
  const plan = await planDeferredSteps({ ...context, args: argsForActiveSide });
  if (!plan) return false;

  // A host that is back may also lack the forwarding of its client port. A failure to restore that must not fail the run.
  const forwardingRepair = await planForwardingRepair(context);
  const optionalStages = forwardingRepair.map((stage) => ({ ...stage, quorum: BEST_EFFORT }));
  await session.run({ ...plan, stages: [...plan.stages, ...optionalStages] });
  return true;
}

/**
 * A cutover, or its undo, needs only a quorum of each ensemble, and defers the steps of a host that is down. When such a host comes
 * back, its server may still be pinned or closed, so the clients that connect there get no answer. Judges by the journal.
 */
export function listMissedHosts({ runtime, history }: MigrationContext): string[] {
  // Every cutover is preceded by the step `arm`, which records for each host of the origin whether its server was running.
  const move = history.runs.findLast(({ plan }) => arm.isIn(plan));
  if (move?.plan.operation.kind !== "move") return [];

  // An undo removes a step's result from `move.results`, but leaves it in `move.found`.
  const origin = runtime.ensemble(getOppositeSide(move.plan.operation.to));
  const { fences } = readArmedFence(origin, { results: move.found });
  const fencedHosts = Object.keys(fences).filter((host) => fences[host]?.isRunning);

  const missedHosts = new Set<string>();
  for (const { kind, host } of listDeferredSteps({ runtime, history }).flat()) {
    // A server of the origin that was already stopped before the cutover had no clients, so its deferred steps can wait.
    const isClosedHostOfDestination = kind === openPort.kind;
    if (isClosedHostOfDestination || fencedHosts.includes(host)) missedHosts.add(host);
  }
  return [...missedHosts];
}
