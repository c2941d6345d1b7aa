/**
 * What `runOperation` does after a failure, once the lock is released: ends the write pause that the operation may have left,
 * and observes whether clients can write, for the last lines in the terminal.
 *
 * The pause is ended by a recovery under a new lock (`unattended-recovery.ts`). What that cannot finish in time is handed over
 * to the detached {@link RecoveryProcess}. The operation itself never continues, because another run may have acted meanwhile.
 */
import { DecisionRequiredError, isCausedBy, RunFailedError } from "../../engine/advice";
import { ask } from "../../engine/ask";
import { MigrationError, Refusal } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import { showProgress } from "../../engine/progress";
import { advise, SAME_COMMAND } from "../../engine/remedy";
import { LockLost } from "../../journal/lock-errors";
import type { MigrationArgs } from "../../migration/inputs/args";
import { getMigrationId } from "../../migration/inputs/migration-id";
import { EnsembleClaimed } from "../../migration/session/claim-guard";
import { updateKnownEntries, type KnownJournal } from "../../migration/session/journal-cache";
import { withMigrationRuntime } from "../../migration/session/open";
import { getProcessState } from "../../migration/session/process-state";
import { readMigrationEntries, toHistory } from "../../migration/session/read-journal";
import type { RecoveryProcess } from "../../migration/session/recovery-process";
import { adjustPoolTimeout } from "../../migration/session/runtime";
import { findServingSide } from "../../migration/state/history";
import { observeWrites } from "../../migration/verification/observe-writes";
import { RepointFailed } from "../repoint/repoint-failure";
import { getKnownJournal, withKnownHistory } from "./known-journal";
import { listMissedHosts, withShortConnectTimeouts } from "./recover";
import { isAccessFailure, isCutoverUnfinished, isWorthRetrying } from "./recovery-attempt";
import { formatErrorHeadline, recoverUnattended } from "./unattended-recovery";

/** How long a failed run tries to end its cutover, before it leaves that to its detached process. */
const RECOVERY_TIMEOUT_MS = 120_000;

/** The first attempt at a recovery is always made. The timeout limits only the further ones. */
const NO_TIME_FOR_RETRIES_MS = 0;

/** A run has failed in its cutover, and the recovery goes on in the background. */
export class CutoverUnfinished extends MigrationError {}

/**
 * @param failed.began when the operation began, in ISO 8601
 * @returns the error with which the operation fails
 */
export async function concludeFailure(
  args: MigrationArgs,
  recovery: RecoveryProcess,
  { error, began }: { readonly error: unknown; readonly began: string },
): Promise<unknown> {
  // Idle SSH connections are kept longer while consumers wait for their repointing, which will not follow now.
  adjustPoolTimeout({ isPaused: false });
  const journal = getKnownJournal(args);
  if (journal) {
    if (error instanceof RepointFailed && !isAccessFailure(error)) journal.hasFailedRepointing = true;
    if (hasPlannedMoveSince(journal, began)) recovery.noteMovePlanned();
  }
  const failure = await endPauseAndObserve(args, recovery, error);
  // Another consumer's repointing may be running or queued in this process. It still needs the recovery process, and
  // stops it when it ends.
  const isRecoveryNeeded = error instanceof RepointFailed && getProcessState().sessions.isBusy;
  if (!isRecoveryNeeded) recovery.stop();
  return failure;
}

/** Leaves the hosts that have missed the cutover to the detached process. A run does not wait for a minority, which may be gone for good. */
export async function handOverMissedHosts(args: MigrationArgs, recovery: RecoveryProcess): Promise<void> {
  const hasCutOver = recovery.mayHavePaused || getProcessState().waitingRecoveries.has(getMigrationId(args));
  if (!hasCutOver) return;
  const missed = await withKnownHistory(args, listMissedHosts);
  if (missed.length === 0) return;
  recovery.caller.log(
    `warning: ${missed.join(", ")} missed the end of the cutover, so clients may get no answer there. ${await recovery.handOver()}`,
  );
}

/** @returns the error with which the operation fails */
async function endPauseAndObserve(
  args: MigrationArgs,
  recovery: RecoveryProcess,
  error: unknown,
): Promise<unknown> {
  if (!(error instanceof MigrationError)) {
    // After a bug, a new process is more likely to succeed.
    if (recovery.mayHavePaused) recovery.caller.log(await recovery.handOver());
    return error;
  }
  // Another stack's migration has the ensemble, and only that stack knows which servers should accept writes. The
  // journal is forgotten, so that the last lines say nothing about writes.
  if (error instanceof EnsembleClaimed) getProcessState().journals.delete(getMigrationId(args));
  if (!getKnownJournal(args)) return error;

  // A repointing that has failed for another reason than unreachable hosts is not recovered: its consumer stays paused,
  // as `onFailure` asks.
  const mayHaveLeftPause =
    isAccessFailure(error) || (recovery.mayHavePaused && !(error instanceof RepointFailed));
  const mustRecover = mayHaveLeftPause && (await withKnownHistory(args, isCutoverUnfinished));
  if (mustRecover) {
    const errorAfterRecovery = await recoverCutover(args, recovery, error);
    const journal = await refreshKnownJournal(args, recovery);
    // After a lost lock, any entry of another process shows that it has taken over. Otherwise only its plan does.
    const isOvertaken = error instanceof LockLost ? journal.isOvertaken : journal.hasForeignPlan;
    return isOvertaken ? createOvertakenError() : errorAfterRecovery;
  }

  await handOverMissedHosts(args, recovery);
  const journal = await refreshKnownJournal(args, recovery);
  return error instanceof LockLost && journal.isOvertaken ? createOvertakenError() : error;
}

/** Returns the known journal, with the entries that are on the hosts now and with whether clients can write. */
async function refreshKnownJournal(args: MigrationArgs, { caller }: RecoveryProcess): Promise<KnownJournal> {
  const journal = getKnownJournal(args) as KnownJournal;
  showProgress(caller, "checking whether clients can write");
  await recordObservedWrites(args, journal);
  return journal;
}

/** Updates the known journal from the hosts, as far as they answer, and notes in it whether clients can write. */
function recordObservedWrites(args: MigrationArgs, journal: KnownJournal): Promise<void> {
  return withMigrationRuntime(withShortConnectTimeouts(args), async (runtime) => {
    const entries = await ask(readMigrationEntries(runtime, args));
    if (entries.state === "known") updateKnownEntries(journal, entries.value);
    const history = toHistory(journal.entries, args);
    const writes = await ask(observeWrites({ runtime, args, history }));
    journal.observed =
      writes.state === "known" ? writes.value : { side: findServingSide(history), state: "unknown" };
  });
}

/**
 * Tries to end the cutover in this process. That either succeeds, fails for good, or fails in a way that is worth retrying, which
 * is left to the detached process.
 * @returns an error that tells both the failure and the outcome of its recovery
 */
async function recoverCutover(
  args: MigrationArgs,
  recovery: RecoveryProcess,
  error: MigrationError,
): Promise<MigrationError> {
  const { caller } = recovery;
  caller.log(`the cutover has not ended, and is being recovered: ${formatErrorHeadline(error)}`);
  await recovery.takeOverPidFile();
  // If the error asks the operator to decide something, it must not be held back by minutes of retries.
  const needsOperator = isCausedBy(error, Refusal, DecisionRequiredError);
  const timeoutMs = needsOperator ? NO_TIME_FOR_RETRIES_MS : RECOVERY_TIMEOUT_MS;
  const outcome = await ask(recoverUnattended(args, caller, { timeoutMs }));
  const hasRecoveryEnded = outcome.state === "known" || !isWorthRetrying(outcome.error);
  if (hasRecoveryEnded) await handOverMissedHosts(args, recovery);
  const activeSide = await withKnownHistory(args, ({ history }) => history.active);

  if (outcome.state === "known") return createRecoveredError(error, activeSide);
  if (hasRecoveryEnded)
    return createRecoveryFailedError(error, outcome.error, { isOnRequestedSide: activeSide === args.active });
  const lines = [
    error.message,
    `The recovery has not succeeded yet: ${formatErrorHeadline(outcome.error)}`,
    await recovery.handOver(),
  ];
  return new CutoverUnfinished("cutover-unfinished", lines.join("\n"), { cause: error });
}

function createRecoveredError(error: MigrationError, activeSide: ActiveSide): MigrationError {
  const cause = findFirstFailure(error);
  return new RunFailedError("cutover-recovered", {
    facts: `${cause.message}\nThe cutover was then recovered, and the ${activeSide} has the data.`,
    advice: advise`To finish this run, run ${SAME_COMMAND} again.`,
    cause,
  });
}

function createRecoveryFailedError(
  error: MigrationError,
  recoveryError: MigrationError,
  { isOnRequestedSide }: { readonly isOnRequestedSide: boolean },
): MigrationError {
  // A failed repointing advises repeating the command, which helps only if the arguments ask for the side that has the
  // data. Otherwise the advice is left out. The run's last lines name the right commands in both cases.
  const omitsAdvice = recoveryError instanceof RepointFailed && !isOnRequestedSide;
  const reason = omitsAdvice ? recoveryError.facts : recoveryError.message;
  // The recovery often fails for the same reason as the run.
  const distinctLines = new Set(`${findFirstFailure(error).message}\n${reason}`.split("\n"));
  return new MigrationError(recoveryError.code, [...distinctLines].join("\n"), { cause: recoveryError });
}

/**
 * Replaces the error of a run that another run has continued meanwhile, because its advice is out of date. Names no
 * `pulumi up`, because this run's configuration may reverse what the other run has done.
 */
function createOvertakenError(): MigrationError {
  return new DecisionRequiredError(
    "run-overtaken",
    "this run was interrupted, and another run has continued the migration since. Your configuration may be out of date. " +
      "Run pulumi-zookeeper status, and agree with the other operator before you change anything.",
  );
}

/**
 * Unwraps the errors that add the run's state and advice to a failure, because a recovery has made both out of date.
 */
function findFirstFailure(error: Error): Error {
  const isWrapper = error instanceof RunFailedError || error instanceof DecisionRequiredError;
  return isWrapper && error.cause instanceof Error ? findFirstFailure(error.cause) : error;
}

/** @param since in ISO 8601 */
function hasPlannedMoveSince({ entries }: KnownJournal, since: string): boolean {
  return entries.some(
    (entry) => entry.event === "begin" && entry.plan.operation.kind === "move" && entry.at >= since,
  );
}
