/**
 * `pulumi-zookeeper recover`: ends the write pause of an interrupted cutover. It finishes or undoes the move, as
 * `migration/state/state-table.ts` says for its state. It never plans a move or repoints a consumer.
 *
 * A cutover pins the old ensemble's servers, which keeps them from serving for good, and then commits, which opens the new ones
 * to clients. If it is interrupted in between, neither ensemble accepts writes.
 */
import { isCausedBy } from "../../engine/advice";
import type { Consent } from "../../engine/consent";
import { MigrationError } from "../../engine/errors";
import { getOppositeSide, type Move } from "../../engine/operation";
import { advise, UP } from "../../engine/remedy";
import { BEST_EFFORT } from "../../engine/step";
import { CannotUndo } from "../../engine/undo";
import { requireEditedCommandsTrusted } from "../../migration/declared-consumers";
import { omitLossTokens, type MigrationArgs, type WrittenMigration } from "../../migration/inputs/args";
import { requirePausedConsumersDeclared } from "../../migration/preflight/clients/check-consumers";
import { planDeferred } from "../../migration/prepare/deferred";
import { listDeferredSteps } from "../../migration/prepare/deferred-steps";
import { chooseResumeOrUndo } from "../../migration/prepare/interrupted-restart";
import { planForwardingRepair } from "../../migration/prepare/maintain-forwarding";
import { requireMovesJournaled } from "../../migration/prepare/missing-journal";
import { checkResume, requireHostNamesUnchanged } from "../../migration/session/check-run";
import { withMigrationSession, type MigrationSession } from "../../migration/session/open";
import type { Caller } from "../../migration/session/progress";
import { shortenConnectTimeouts } from "../../migration/session/runtime";
import {
  listPausedConsumers,
  toDeclaredConsumers,
  type MigrationContext,
} from "../../migration/state/context";
import { decideRecovery } from "../../migration/state/next-recovery";
import type { OperationRun } from "../../migration/state/operation-run";
import { findWritePauseInJournal } from "../../migration/state/write-pause";
import { verifyMigration } from "../../migration/verification/verification";
import { awaitConfirmedWrite } from "../../zookeeper/server/probe";
import { DestinationNotOpened } from "../../zookeeper/steps/cutover/commit";
import { openPort } from "../../zookeeper/steps/cutover/open-port";
import { arm, readArmedFence } from "../../zookeeper/steps/fence/arm";
import { withMoveRecovery } from "./move-recovery";
import { undoToleratingDestinationFailures, withdrawUnsafeCommit } from "./undo";

/** How long the recovered ensemble may take to confirm a test write. */
const CONFIRM_TIMEOUT_MS = 30_000;

/**
 * Accepts no loss. Its arguments are those of the last `up`, and may have a token that the user has removed since.
 * @throws MigrationError `writes-not-recovered` if ZooKeeper or a consumer still cannot write
 */
export function recoverWrites(configured: MigrationArgs, caller: Caller): Promise<void> {
  return withRecoverySession(configured, caller, async (session) => {
    await requireMovesJournaled(await session.readContext());
    // Either a cutover was interrupted, or one has ended while some of its hosts were down.
    const wasInterrupted = await settleInterruptedCutover(session);
    const hasActed = wasInterrupted || (await completeCutover(session));
    if (!hasActed) session.progress.log("no cutover was interrupted, and nothing was changed");
    await requireWritesResumed(session, { sendsTestWrite: hasActed });
  });
}

/** Takes the lock for a recovery, which accepts no loss and gives up quickly on hosts that are down. */
export function withRecoverySession<T>(
  args: MigrationArgs,
  caller: Caller,
  act: (session: MigrationSession) => Promise<T>,
): Promise<T> {
  return withMigrationSession(omitLossTokens(withShortConnectTimeouts(args)), caller, act);
}

/** Clients must not wait for a host that is down, which may be why the cutover was interrupted. */
export function withShortConnectTimeouts<Args extends WrittenMigration>(args: Args): Args {
  const { source, target } = args;
  return {
    ...args,
    source: { ...source, hosts: shortenConnectTimeouts(source.hosts) },
    target: { ...target, hosts: shortenConnectTimeouts(target.hosts) },
  };
}

/**
 * Finishes or undoes the move whose cutover was interrupted.
 * @param consent the tokens with which a rollback onto the source's own files may be finished. No other loss is accepted
 * @returns false if the journal has no interrupted cutover
 */
export async function settleInterruptedCutover(
  session: MigrationSession,
  consent: Consent = session.runtime.consent,
): Promise<boolean> {
  const { args, runtime } = session;
  const context = await session.readContext();
  const interrupted = decideRecovery(context);
  if (!interrupted) return false;
  requireHostNamesUnchanged(interrupted.run, args);
  await requireEditedCommandsTrusted(context);
  // The interrupted run may have left servers pinned.
  runtime.state.isInPinWindow = true;
  const { to } = interrupted.run.plan.operation;
  // If the destination has no leader and has never opened, the commit can be withdrawn, but only when the arguments ask
  // for the side that the move was leaving. A recovery wants whichever side can serve, so it asks for that side here.
  await withdrawUnsafeCommit(session.withArguments({ ...args, active: getOppositeSide(to) }));

  // A withdrawal changes the move's state, so the decision is made again.
  const { kind, run } = decideRecovery(await session.readContext()) ?? interrupted;
  const outcome =
    kind === "finish"
      ? await resumeCutover(session, run)
      : await undoOrResumeCutover(session, run, { mayFinish: kind === "finish or undo", consent });
  if (outcome === "decide again") return settleInterruptedCutover(session);
  return true;
}

/** `decide again` means that the attempt has changed the move's state in the journal, which now needs the opposite action. */
type SettlingOutcome = "settled" | "decide again";

async function resumeCutover(session: MigrationSession, run: OperationRun<Move>): Promise<SettlingOutcome> {
  checkResume(run, session.args);
  try {
    await withMoveRecovery(session, run.plan.operation.to, () => session.resume(run));
    return "settled";
  } catch (error) {
    if (!isCausedBy(error, DestinationNotOpened)) throw error;
    const isWithdrawn = await withdrawUnsafeCommit(session, { cannotOpen: true });
    if (!isWithdrawn) throw error;
    return "decide again";
  }
}

async function undoOrResumeCutover(
  session: MigrationSession,
  run: OperationRun<Move>,
  { mayFinish, consent }: { readonly mayFinish: boolean; readonly consent: Consent },
): Promise<SettlingOutcome> {
  const { to } = run.plan.operation;
  const context = { ...(await session.readContext()), runtime: { ...session.runtime, consent } };
  try {
    if (mayFinish && (await chooseResumeOrUndo(context, run)) === "resume") {
      await session.resume(run);
      return "settled";
    }
    // If the move has paused a consumer that is no longer declared, the undo could not resume it, and would end the run
    // that is the only record of its pause.
    requirePausedConsumersDeclared(session.args, context.history);
    session.progress.log(`the move to the ${to} was not committed, and is undone`);
    await undoToleratingDestinationFailures(session, run, { to });
    return "settled";
  } catch (error) {
    if (!(error instanceof CannotUndo)) throw error;
    // The journal now shows the move as past its point of no return.
    session.progress.log(error.message);
    return "decide again";
  }
}

/** Lists the hosts that the last cutover or its undo has missed, so that their servers may still be pinned or closed. */
export function listMissedHosts({ runtime, history }: MigrationContext): string[] {
  const move = history.runs.findLast(({ plan }) => arm.isIn(plan));
  if (move?.plan.operation.kind !== "move") return [];
  const from = runtime.ensemble(getOppositeSide(move.plan.operation.to));
  const { fences } = readArmedFence(from, { results: move.found });
  const missed = listDeferredSteps({ runtime, history })
    .flat()
    .filter(({ kind, host }) => kind === openPort.kind || fences[host]?.isRunning);
  return [...new Set(missed.map(({ host }) => host))];
}

/** Does the deferred part of a cutover on the hosts that are back. @returns false if there are none */
export async function completeCutover(session: MigrationSession): Promise<boolean> {
  const context = await session.readContext();
  // The deferred work is planned for the side that has the data. With the other side as the goal, it would prepare the
  // next move.
  const args = { ...context.args, active: context.history.active };
  // The deferred steps also stop abandoned servers that have come back, which would keep paused consumers from being resumed.
  const isDue = listMissedHosts(context).length > 0 || listPausedConsumers(context).length > 0;
  if (!isDue) return false;
  const plan = await planDeferred({ ...context, args });
  if (!plan) return false;
  const forwarding = await planForwardingRepair(context);
  const stages = [...plan.stages, ...forwarding.map((stage) => ({ ...stage, quorum: BEST_EFFORT }))];
  await session.run({ ...plan, stages });
  return true;
}

/**
 * @param options.sendsTestWrite false for an ensemble that the recovery has not touched
 * @throws RecoveryIncomplete if ZooKeeper or a consumer still cannot write
 */
export async function requireWritesResumed(
  session: MigrationSession,
  { sendsTestWrite }: { readonly sendsTestWrite: boolean },
): Promise<void> {
  const { args, progress } = session;
  const context = await session.readContext();
  const { side, open, findings } = await verifyMigration(context, { awaitsElection: true });
  const problems = findings.filter(({ level }) => level === "critical").map(({ text }) => text);
  if (problems.length === 0) {
    const servers = open.map(({ server }) => server);
    const acceptsWrites = sendsTestWrite ? await awaitConfirmedWrite(servers, CONFIRM_TIMEOUT_MS) : true;
    if (acceptsWrites) progress.log(`the ${side} accepts writes`);
    else problems.push(`The ${side} has confirmed no test write. Check its servers' logs.`);
  }

  const pause = findWritePauseInJournal(context.history, toDeclaredConsumers(args));
  // The journal may also show a pause, such as a consumer's. Frozen servers are left out, because they were just
  // observed.
  if (pause && pause.of !== "frozen servers") problems.push(`${pause.headline}.`);
  if (problems.length > 0) throw createIncompleteError(problems);

  if (sendsTestWrite)
    progress.writes?.({ state: "resumed", subject: `ZooKeeper on the ${side}`, at: new Date() });
}

function createIncompleteError(problems: readonly string[]): RecoveryIncomplete {
  return new RecoveryIncomplete("writes-not-recovered", problems.join("\n"), {
    advice: advise`${"\n"}The recover command only ends an interrupted cutover, and does not switch consumers to another ensemble. Fix what is listed above, and run ${UP} to finish the rest.`,
  });
}

/** A recovery has done all that it may do, and writes are still paused. Repeating it does not help. */
export class RecoveryIncomplete extends MigrationError {}
