/**
 * `pulumi-zookeeper standby`: keeps the inactive ensemble replicating the active one (docs/guides/standby.md). It can be killed at any
 * moment, and yields the lock to every other command. `pulumi up` plans the rest of the move from fresh facts, so elections and new
 * clients in the meantime do not matter.
 */
import { setTimeout as pause } from "node:timers/promises";
import { defineProblem, MigrationError, Refusal } from "../../../engine/errors";
import { computeFingerprint } from "../../../engine/fingerprint";
import { getOppositeSide, isStandbyOperation, type ActiveSide, type Move } from "../../../engine/operation";
import { showProgress } from "../../../engine/progress";
import { advise, formatActivateCommand, SAME_COMMAND, UP } from "../../../engine/remedy";
import { LockHeld, LockLost, outranks, type LockHolder } from "../../../journal/lock";
import { dropCachedDiscovery } from "../../../migration/discovery/saved-values";
import { getMigrationId, type MigrationArgs } from "../../../migration/inputs/args";
import { toGoal } from "../../../migration/plan/choices";
import { findLockHolder, groupJournalHosts, parseOwner } from "../../../migration/session/lock-holder";
import {
  withMigrationRuntime,
  withMigrationSession,
  type MigrationSession,
} from "../../../migration/session/open";
import type { Caller } from "../../../migration/session/progress";
import { readMigrationHistory } from "../../../migration/session/read-journal";
import { readSituation, requireAllowed } from "../../../migration/state/allowed-operations";
import { findStandbyRun, type History } from "../../../migration/state/history";
import type { OperationRun } from "../../../migration/state/operation-run";
import { requireOutcomeVerified } from "../../../migration/verification/require-outcome";
import { isManaged } from "../../../zookeeper/config/target";
import { isDivergence } from "../../../zookeeper/relay/diverged";
import { VERIFY_INTERVAL_MS } from "../../../zookeeper/relay/log-comparison";
import type { Relay } from "../../../zookeeper/relay/relay";
import { formatProgress, getRunningRelay } from "../../../zookeeper/steps/cutover/replicate";
import { isChangeUnfinishedOrRemoved } from "../../ensemble/journal";
import { runDeferred, runPlanIfDue } from "../actions/maintenance";
import { checkBeforeActions } from "../checks/before-actions";
import { continueOrCopyAgain, prepareContinuation, restoreReplicas } from "../unfinished/existing-copy";
import { withUndoOnFailure } from "../unfinished/failed-move";
import { undoToleratingDestinationFailures } from "../unfinished/undo";
import { planStandby, planTrialCleanUp, runCutoverTrial } from "./standby-plan";

/** The time between two attempts. It is well below the two minutes for which a 3.4 replica keeps its sessions. */
const RETRY_DELAY_MS = 5_000;
/** How often the progress is logged, and stopped replicas are started again. */
const LOG_INTERVAL_MS = 60_000;
const FINALIZED_MESSAGE = "the migration is finalized: there is nothing to prepare";
const NO_STANDBY_MESSAGE = "there is no standby to discard";

export interface StandbyOptions {
  /** The side that replicates. @default the side that is inactive when the standby begins */
  readonly to?: ActiveSide;
}

/**
 * Resolves when there is nothing left to prepare: the data is on the side that replicated, the migration is finalized, or somebody
 * has discarded the standby. Until then, it outlasts other runs and network outages, and copies the data
 * again if replication cannot continue.
 *
 * @param loadArgs is called again after each interruption, because another run may have changed the arguments
 * @throws MigrationError if a new copy cannot be made, if the first attempt cannot take the lock, if the first trial fails, or
 *   if a failed cutover has discarded the copy. A supervisor should restart the standby in all these cases, and in no other.
 */
export async function runStandby(
  loadArgs: () => Promise<MigrationArgs>,
  caller: Caller,
  options: StandbyOptions = {},
): Promise<void> {
  let args = await loadArgs();
  if (args.finalized) return caller.log(FINALIZED_MESSAGE);

  const to = options.to ?? getOppositeSide((await readHistoryWithoutLock(args)).active);
  const state = new StandbyState();
  let lastLoggedReason: string | undefined;

  // The same reason is not logged twice in a row, except that every loss of the lock is logged.
  const logWaiting = (reason: string, { hasLostLock = false } = {}) => {
    if (hasLostLock || reason !== lastLoggedReason) caller.log(`waiting: ${reason}`);
    lastLoggedReason = reason;
  };

  for (;;) {
    try {
      // A cutover takes the lock anew for each consumer that it has paused. The standby must not take the lock in between,
      // so it does not compete for the lock while it sees another command at work.
      const holder = state.isRetry ? await findHigherHolder(args) : undefined;
      if (holder) {
        logWaiting(formatTakeover(holder.owner));
      } else {
        const lastLine = findReasonToEnd(await readHistoryWithoutLock(args), to, state);
        if (lastLine !== undefined) return caller.log(lastLine);

        if (state.isRetry) args = await loadArgs();
        return await withMigrationSession(
          { ...args, active: to },
          { ...caller, rank: "standby" },
          (session) => prepareAndReplicate(session, caller, state),
        );
      }
    } catch (error) {
      if (!(error instanceof MigrationError) || !state.mayTryAgain(error)) throw error;
      logWaiting(describeInterruption(error), { hasLostLock: error instanceof LockLost });
    }

    caller.announce?.("waiting to replicate again", { isIdle: true });
    state.phase = "connecting";
    state.isRetry = true;

    // Another run may change the values that were discovered on the hosts.
    dropCachedDiscovery(getMigrationId(args));
    await pause(RETRY_DELAY_MS);
  }
}

/** Undoes the standby, in either direction. A process that still runs it yields the lock, and then ends. */
export async function discardStandby(args: MigrationArgs, caller: Caller): Promise<void> {
  if (args.finalized) return caller.log(NO_STANDBY_MESSAGE);
  await withMigrationSession(args, caller, async (session) => {
    const history = await session.readHistory();
    requireAllowed(readSituation(history), { operation: "discard a standby" });
    const standby = findStandbyRun(history);
    if (!standby) return caller.log(NO_STANDBY_MESSAGE);
    const { to } = standby.plan.operation;
    await undoToleratingDestinationFailures(session, standby, { to });
    await runPlanIfDue(session, planTrialCleanUp);
    await requireOutcomeVerified(session);
    caller.log(`the standby is discarded: the ${to} no longer replicates`);
  });
}

/**
 * What a standby remembers from one attempt to the next. An attempt nearly always ends with an error, and the phase in which the
 * error occurs decides what follows. After the loss of the lock, however, the standby tries again in every phase.
 *
 * | phase       | the attempt                                        | after an error, the standby                    |
 * | ----------- | -------------------------------------------------- | ---------------------------------------------- |
 * | connecting  | has neither begun nor resumed a copy               | tries again, unless this was its first attempt |
 * | copying     | is making a new copy                               | ends, instead of copying over and over         |
 * | replicating | has a complete copy, or is resuming an earlier one | tries again                                    |
 * | failed      | has met a failure that the operator must see       | ends                                           |
 */
export class StandbyState {
  /** False during the first attempt. */
  isRetry = false;

  /**
   * Whether this process has begun or resumed a standby's run, and has not undone that run itself. If the run is then
   * missing from the journal, another command has ended the standby.
   */
  expectsRunInJournal = false;

  /** The fingerprint of the arguments with which the trial of the cutover has last passed. Absent until it has passed. */
  provenArguments: string | undefined;

  phase: "connecting" | "copying" | "replicating" | "failed" = "connecting";

  mayTryAgain(error: MigrationError): boolean {
    if (error instanceof LockLost) return true;
    if (this.phase === "connecting") return this.isRetry;
    return this.phase === "replicating";
  }
}

/**
 * Between two attempts, other commands can cut over, roll back, finalize the migration or discard the copy.
 *
 * @param to the side that replicates
 * @returns the standby's last line, or undefined if there is still something to replicate
 * @throws MigrationError if another command has left its move unfinished, or has lost the copy
 */
function findReasonToEnd(history: History, to: ActiveSide, state: StandbyState): string | undefined {
  if (readSituation(history).state === "finalized") return FINALIZED_MESSAGE;
  if (history.active === to) {
    if (state.expectsRunInJournal) return `the cutover is done: the data is on the ${to}`;
    return `the data is on the ${to}: there is nothing to prepare`;
  }

  const wasEndedByOtherCommand = state.expectsRunInJournal && !findStandbyRun(history);
  if (!wasEndedByOtherCommand) return undefined;

  // The phase does not become `failed` here, so the standby logs this error, and looks again later.
  if (!history.isSettledOn(history.active))
    throw new MigrationError(
      "standby-cutover-interrupted",
      "the command that took over from this standby has ended without finishing its move. To see whether writes are paused, run pulumi-zookeeper status.",
    );

  // The last move shows what has become of the standby's run.
  const lastMove = history.runs.findLast(({ plan }) => plan.operation.kind === "move");
  if (lastMove?.outcome === "done")
    return `the cutover was done and rolled back: the data is on the ${history.active}`;
  if (lastMove && isStandbyOperation(lastMove.plan.operation))
    return "another command has discarded the copy. There was no cutover";

  state.phase = "failed";
  throw new MigrationError("standby-copy-lost", "a cutover has failed, and the copy was discarded.", {
    advice: advise`To copy the data again, run ${SAME_COMMAND} again.`,
  });
}

function readHistoryWithoutLock(args: MigrationArgs): Promise<History> {
  return withMigrationRuntime(args, (runtime) => readMigrationHistory(runtime, args));
}

/**
 * Finds a holder of the lock that outranks a standby: a recovery or a command. A standby's lock is ignored, because
 * after an outage the hosts may still hold this process's own.
 */
function findHigherHolder(args: MigrationArgs): Promise<LockHolder | undefined> {
  return withMigrationRuntime(args, async (runtime) => {
    const holder = await findLockHolder(groupJournalHosts({ runtime, args }));
    return holder && outranks(holder.rank, "standby") ? holder : undefined;
  });
}

function describeInterruption(error: MigrationError): string {
  if (error instanceof LockLost)
    return error.wasYielded
      ? "another command has asked to take over"
      : "the connection to the hosts was lost";
  if (error instanceof LockHeld) return formatTakeover(error.owner);
  return `${error.message}\nstandby will try again`;
}

/** Names the lock's owner by its operator and its process, such as `ana@ops1, pid 4711`. */
function formatTakeover(owner: string): string {
  const { operator, pid } = parseOwner(owner);
  const holder = pid === undefined ? operator : `${operator}, pid ${pid}`;
  return `a command of ${holder} has taken over. Leave it and this standby running.`;
}

/**
 * One attempt under the lock: copies the data or resumes an earlier copy, tries the cutover, and then watches the relay and the replicas.
 * The session's argument `active` names the side that replicates. Resolves only if nothing is left to prepare.
 * @throws MigrationError when replication fails or the lock is lost, which is how most attempts end
 */
async function prepareAndReplicate(
  session: MigrationSession,
  caller: Caller,
  state: StandbyState,
): Promise<void> {
  // Another command may have run since the journal was read without the lock.
  const lastLine = findReasonToEnd(await session.readHistory(), session.args.active, state);
  if (lastLine !== undefined) return caller.log(lastLine);

  const copy = await resumeOrBeginRun(session, state);
  state.phase = "replicating";

  const relay = requireRelay(session);
  try {
    await relay.extendTimeouts();
    await tryCutoverOnce(session, state, copy);
    return await keepReplicating(session, relay);
  } catch (error) {
    // If the two sides differ, the standby must be journaled as failed, and undone. Both happen only when a step fails, but the run
    // has finished its last step. So it is resumed, which repeats its replicate step, and normally meets the same divergence.
    if (isDivergence(error)) await resumeRun(session, state);
    throw error;
  }
}

/** Whether this attempt has made the copy, or has continued an earlier one. */
type Copy = "new" | "resumed";

/** Runs a live move up to the end of its replicate step. The run stays unfinished, and its relay keeps working in the background. */
async function resumeOrBeginRun(session: MigrationSession, state: StandbyState): Promise<Copy> {
  const context = await session.readContext();
  const { args, history } = context;
  await checkBeforeActions(context, [{ kind: "move", to: args.active }]);

  const canResume = history.standby !== undefined && toGoal(args).isStillWanted(history.standby);
  if (!canResume) return beginRun(session, state);

  // On an outdated copy, `resumeRun` fails and undoes the old run, so `beginRun` finds nothing left to undo.
  return continueOrCopyAgain<Copy>(session, {
    continueMove: () => resumeRun(session, state),
    ifCopyOutdated: () => beginRun(session, state),
  });
}

/** Continues the standby's run, which the caller must have seen in the journal. If a step fails, the run is undone. */
async function resumeRun(session: MigrationSession, state: StandbyState): Promise<"resumed"> {
  const standby = (await session.readHistory()).standby as OperationRun<Move>;
  state.phase = "replicating";
  state.expectsRunInJournal = true;

  await prepareContinuation(session, standby);
  try {
    await withUndoOnFailure(session, session.args.active, () => session.resume(standby));
    return "resumed";
  } catch (error) {
    // A session that has lost its lock undoes nothing. If it has undone the run, the next attempt copies the data again.
    const isUndone = !session.lost.aborted && (await session.readHistory()).standby === undefined;
    if (isUndone) state.expectsRunInJournal = false;
    throw error;
  }
}

/** Copies the data in a new run. If a step fails, the run is undone. */
async function beginRun(session: MigrationSession, state: StandbyState): Promise<"new"> {
  const { args } = session;
  state.phase = "copying";
  state.expectsRunInJournal = false;

  const history = await session.readHistory();
  requireAllowed(readSituation(history, toGoal(args).consumers), { operation: "start a standby" });
  if (isManaged(args.target) && (await isChangeUnfinishedOrRemoved(args.target)))
    throw new Refusal([changeUnfinishedProblem()]);

  // The earlier run is a standby that no longer matches the arguments, or a move that `pulumi up` has left unfinished.
  const earlierRun = history.standby ?? history.pendingMove;
  if (earlierRun) await undoToleratingDestinationFailures(session, earlierRun, { to: args.active });
  await runDeferred(session);

  const plan = await planStandby(session);
  session.lost.throwIfAborted();
  state.expectsRunInJournal = true;
  await withUndoOnFailure(session, args.active, () => session.run(plan));
  return "new";
}

/**
 * Runs the trial once for each copy and set of arguments, and logs its outcome. A failed trial ends the standby only in
 * the first attempt at a new copy to the target, when the operator is still watching. In any other case the standby
 * keeps replicating, because its copy may be all that protects the data.
 */
async function tryCutoverOnce(session: MigrationSession, state: StandbyState, copy: Copy): Promise<void> {
  const { args, progress } = session;
  const to = args.active;
  const fingerprint = computeFingerprint(args);
  if (copy === "resumed" && fingerprint === state.provenArguments)
    return progress.log("replicating again; the checks were not repeated");

  const failure = await runCutoverTrial(session, requireRelay(session), { wasPreviewed: copy === "new" });
  if (!failure) {
    state.provenArguments = fingerprint;
    return progress.log(
      `ready: the ${to} replicates the ${getOppositeSide(to)}, and the checks have passed. To cut over: ${formatActivateCommand(to)}`,
    );
  }

  const isOperatorWatching = copy === "new" && to === "target" && state.provenArguments === undefined;
  if (isOperatorWatching) {
    state.phase = "failed";
    throw failure;
  }
  progress.log(`${failure.message}\nstill replicating; press Ctrl-C before you start standby again`);
}

/** @throws MigrationError when replication fails or the lock is lost */
async function keepReplicating(session: MigrationSession, relay: Relay): Promise<never> {
  const { runtime, progress, lost } = session;
  const standby = (await session.readHistory()).standby as OperationRun<Move>;
  // Before the migration, a lag of a few seconds does no harm. After it, the source is the replica, and its lag is what
  // the loss of the target would cost, so the relay keeps its full speed.
  if (standby.plan.operation.to === "target") relay.slowDownPolling();
  const relayEnded = relay.waitUntilEnded();
  // The promise rejects if the relay fails. Nothing may be awaiting it then, which must not count as an unhandled rejection.
  relayEnded.catch(() => undefined);

  for (;;) {
    const before = sampleProgress(relay);
    for (let waitedMs = 0; waitedMs < LOG_INTERVAL_MS; waitedMs += VERIFY_INTERVAL_MS) {
      progress.announce?.(`replicating, ${relay.progress().behind} transactions behind`, { isIdle: true });
      const delay = pause(VERIFY_INTERVAL_MS, undefined, { signal: runtime.ending }).catch(() => undefined);
      await Promise.race([relayEnded, delay]);
      lost.throwIfAborted();
      await relay.verifyIfDue();
      await relay.expiryGuard.checkIfDue(progress.log);
    }
    for (const { message } of await restoreReplicas(session, standby)) progress.log(message);
    showProgress(progress, formatProgress(before, sampleProgress(relay)));
  }
}

function sampleProgress(relay: Relay) {
  return { ...relay.progress(), at: performance.now() };
}

function requireRelay({ runtime, args }: MigrationSession): Relay {
  const relay = getRunningRelay(runtime);
  if (relay) return relay;
  throw new MigrationError(
    "standby-stopped",
    `the standby has ended: new writes are no longer replicated to the ${args.active}. To resume the standby, run the same command again.`,
  );
}

const changeUnfinishedProblem = defineProblem("standby-during-change", () => ({
  where: "standby",
  message:
    "an earlier pulumi up that changed the target ensemble has failed or was interrupted. A standby would keep it from being finished.",
  ...advise`Finish the change with ${UP}, and run ${SAME_COMMAND} again. A rollback needs neither the change nor a standby.`,
}));
