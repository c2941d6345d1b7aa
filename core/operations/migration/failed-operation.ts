/**
 * What `runOperation` does after a failure, once the lock is released. It ends the write pause that the operation may have left, and
 * observes whether clients can write, for the last lines in the terminal. The operation itself never continues, because another run
 * may have acted meanwhile. The first row that applies decides:
 *
 * | the failure                                 | what happens                                                        |
 * | ------------------------------------------- | ------------------------------------------------------------------- |
 * | is a bug                                    | a possible pause is handed over to a background process             |
 * | is another migration's claim on an ensemble | nothing, because only that migration knows which side should serve  |
 * | came before the journal was opened          | nothing                                                             |
 * | has left a cutover unfinished               | the cutover is recovered (`recover-after-failure.ts`); then observe |
 * | is any other                                | hosts that have missed a cutover are handed over; then observe      |
 *
 * `recovery` is the operation's {@link RecoveryProcess}: a child process that waits beside a move, and recovers if this process dies.
 * `recovery.handOver()` starts a separate background process, which recovers at once. `recovery.stop()` ends only the waiting child.
 *
 * The hosts may be unreachable now, so the decisions rely on the _known journal_, this process's copy of the journal.
 */
import { DecisionRequiredError } from "../../engine/advice";
import { ask } from "../../engine/ask";
import { MigrationError } from "../../engine/errors";
import { showProgress } from "../../engine/progress";
import { LockLost } from "../../journal/lock-errors";
import type { MigrationArgs } from "../../migration/inputs/args";
import { getMigrationId } from "../../migration/inputs/migration-id";
import { EnsembleClaimed } from "../../migration/session/claim-guard";
import { updateKnownEntries, type KnownJournal } from "../../migration/session/journal-cache";
import { withMigrationRuntime } from "../../migration/session/open";
import { getProcessState } from "../../migration/session/process-state";
import type { Caller } from "../../migration/session/progress";
import { readMigrationEntries, toHistory } from "../../migration/session/read-journal";
import type { RecoveryProcess } from "../../migration/session/recovery-process";
import { adjustPoolTimeout } from "../../migration/session/runtime";
import { withShortConnectTimeouts } from "../../migration/session/short-timeouts";
import { findServingSide } from "../../migration/state/history";
import { observeWrites } from "../../migration/verification/observe-writes";
import { RepointFailed } from "../repoint/repoint-failure";
import { getKnownJournal, withKnownHistory } from "./known-journal";
import { handOverMissedHosts } from "./missed-hosts";
import { recoverAfterFailure } from "./recover-after-failure";
import { isAccessFailure, isCutoverUnfinished } from "./recovery-attempt";

interface FailedOperation {
  readonly error: unknown;
  /** When the operation began, in ISO 8601. */
  readonly began: string;
}

/** @returns the error with which the operation fails */
export async function concludeFailure(
  args: MigrationArgs,
  recovery: RecoveryProcess,
  failed: FailedOperation,
): Promise<unknown> {
  recordFailureInProcess(args, recovery, failed);
  const finalError = await endPauseAndObserve(args, recovery, failed.error);

  // Another consumer's repointing may be running or queued in this process. It still needs the waiting child, and stops it later.
  const isOtherRepointingPending = failed.error instanceof RepointFailed && getProcessState().sessions.isBusy;
  if (!isOtherRepointingPending) recovery.stop();
  return finalError;
}

/** Updates the state that the rest of this process shares. */
function recordFailureInProcess(
  args: MigrationArgs,
  recovery: RecoveryProcess,
  { error, began }: FailedOperation,
): void {
  // Idle SSH connections are kept longer while consumers wait for their repointing, which will not follow now.
  adjustPoolTimeout({ isPaused: false });
  const journal = getKnownJournal(args);
  if (!journal) return;
  // Later operations in this process read this flag, and then leave no child behind that would retry the repointing.
  if (isRepointingFault(error)) journal.hasFailedRepointing = true;
  // If an earlier run had left consumers paused, that run's recovery has given up because of our plan. This call then sets
  // `recovery.mayHavePaused`, so that the pause is ended here.
  if (hasPlannedMoveSince(journal, began)) recovery.noteMovePlanned();
}

/** Whether a consumer's repointing has itself failed, as opposed to being interrupted by an unreachable host or a lost lock. */
function isRepointingFault(error: unknown): boolean {
  return error instanceof RepointFailed && !isAccessFailure(error);
}

function hasPlannedMoveSince({ entries }: KnownJournal, since: string): boolean {
  return entries.some(
    (entry) => entry.event === "begin" && entry.plan.operation.kind === "move" && entry.at >= since,
  );
}

/** Follows the table at the top of this file. @returns the error with which the operation fails */
async function endPauseAndObserve(
  args: MigrationArgs,
  recovery: RecoveryProcess,
  error: unknown,
): Promise<unknown> {
  const isBug = !(error instanceof MigrationError);
  if (isBug) {
    // After a bug, a new process is more likely to succeed than this one.
    if (recovery.mayHavePaused) recovery.caller.log(await recovery.handOver());
    return error;
  }
  if (error instanceof EnsembleClaimed) {
    // Without a known journal, the last lines in the terminal say nothing about writes.
    getProcessState().journals.delete(getMigrationId(args));
    return error;
  }
  if (!getKnownJournal(args)) return error;

  if (mayHaveLeftPause(error, recovery) && (await withKnownHistory(args, isCutoverUnfinished)))
    return recoverAndObserve(args, recovery, error);
  return handOverAndObserve(args, recovery, error);
}

function mayHaveLeftPause(error: MigrationError, recovery: RecoveryProcess): boolean {
  // Unreachable hosts or a lost lock can interrupt any operation, including a repointing that was to end an earlier pause.
  if (isAccessFailure(error)) return true;
  // A consumer whose repointing has failed for any other reason stays paused, as its `onFailure` asks.
  if (error instanceof RepointFailed) return false;
  return recovery.mayHavePaused;
}

async function recoverAndObserve(
  args: MigrationArgs,
  recovery: RecoveryProcess,
  error: MigrationError,
): Promise<MigrationError> {
  const errorWithOutcome = await recoverAfterFailure(args, recovery, error);
  const journal = await observeWritesForLastLines(args, recovery.caller);
  // Even a lock that was not lost has been free between the failure and the recovery, so another run may have planned something.
  if (hasLostLockToOtherRun(error, journal) || journal.hasForeignPlan) return createOvertakenError();
  return errorWithOutcome;
}

async function handOverAndObserve(
  args: MigrationArgs,
  recovery: RecoveryProcess,
  error: MigrationError,
): Promise<MigrationError> {
  await handOverMissedHosts(args, recovery);
  const journal = await observeWritesForLastLines(args, recovery.caller);
  return hasLostLockToOtherRun(error, journal) ? createOvertakenError() : error;
}

/**
 * Reads the journal again and asks the servers whether clients can write, as far as the hosts answer. Both are stored in the known
 * journal, from which the last lines in the terminal are formatted.
 * @returns the known journal, which must exist
 */
async function observeWritesForLastLines(args: MigrationArgs, caller: Caller): Promise<KnownJournal> {
  const journal = getKnownJournal(args) as KnownJournal;
  showProgress(caller, "checking whether clients can write");
  await withMigrationRuntime(withShortConnectTimeouts(args), async (runtime) => {
    const entries = await ask(readMigrationEntries(runtime, args));
    if (entries.state === "known") updateKnownEntries(journal, entries.value);
    const history = toHistory(journal.entries, args);
    const writes = await ask(observeWrites({ runtime, args, history }));
    journal.observed =
      writes.state === "known" ? writes.value : { side: findServingSide(history), state: "unknown" };
  });
  return journal;
}

/** After a lost lock, any journal entry of another process (`isOvertaken`) shows that this process was replaced. */
function hasLostLockToOtherRun(error: MigrationError, journal: KnownJournal): boolean {
  return error instanceof LockLost && journal.isOvertaken === true;
}

/**
 * Replaces the error of a run that another run has continued meanwhile, because that error's advice is out of date. The new error
 * does not advise `pulumi up`, because this run's configuration may reverse what the other run has done.
 */
function createOvertakenError(): MigrationError {
  return new DecisionRequiredError(
    "run-overtaken",
    "this run was interrupted, and another run has continued the migration since. Your configuration may be out of date. " +
      "Run pulumi-zookeeper status, and agree with the other operator before you change anything.",
  );
}
