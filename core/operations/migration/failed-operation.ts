/**
 * Cleans up after a migration, a rollback or a repointing has failed. `runOperation` calls this once it has released the lock.
 *
 * If an operation fails in the middle of a cutover, for example because the network is down for a moment, clients may be left
 * unable to write. That write pause must end without waiting for the operator. So this process _recovers_: it takes a new lock, and
 * finishes or undoes the cutover. The operation itself is never continued, and fails in any case.
 *
 * The first row that applies decides:
 *
 * | kind of failure      | when                                        | what happens                                            |
 * | -------------------- | ------------------------------------------- | ------------------------------------------------------- |
 * | `bug`                | the error is unexpected                     | a background process ends any pause that it caused      |
 * | `ensemble claimed`   | another migration controls the ensemble     | the exit message is left out                            |
 * | `journal not opened` | the operation has changed nothing           | nothing                                                 |
 * | `cutover unfinished` | there is a pause for this operation to end  | this process recovers, and adds the result to the error |
 * | `other`              | there is no pause, or it is not ours to end | a background process waits for hosts that were down     |
 *
 * The _exit message_ is the last output of a failed `pulumi up`, and says whether clients can write. In the last two rows,
 * `observeAfterFailure` reads the servers and the journal once more for that message. The journal may show that another run has
 * continued the migration meanwhile. The error's advice is then out of date, so the error is replaced with `run-overtaken`.
 *
 * The hosts may be unreachable now, so the kind of failure is read from the _known journal_: the copy of the journal that this
 * process keeps in memory.
 */
import { DecisionRequiredError } from "../../engine/advice";
import { MigrationError } from "../../engine/errors";
import { LockLost } from "../../journal/lock-errors";
import type { MigrationArgs } from "../../migration/inputs/args";
import { EnsembleClaimed } from "../../migration/session/claim-guard";
import type { RecoveryProcess } from "../../migration/session/recovery-process";
import { RepointFailed } from "../repoint/repoint-errors";
import { getKnownJournal, withKnownHistory } from "./known-journal";
import { handOverMissedHosts } from "./missed-hosts";
import { recoverAfterFailure } from "./recover-after-failure";
import { isCutoverUnfinished } from "./recovery-attempt";
import { isAccessFailure } from "./retryable-failures";
import { observeAfterFailure, omitWritesFromExitMessage, type OtherRun } from "./writes-after-failure";

interface FailedOperation {
  readonly args: MigrationArgs;
  /** Knows whether the operation may have paused writes, and can start a process that recovers in the background. */
  readonly recoveryProcess: RecoveryProcess;
  readonly error: unknown;
}

/** The rows of the table above. */
type Failure =
  | { readonly kind: "bug" | "ensemble claimed" | "journal not opened" }
  | { readonly kind: "cutover unfinished" | "other"; readonly error: MigrationError };

/** @returns the error with which the operation fails */
export async function handleFailedOperation(operation: FailedOperation): Promise<unknown> {
  const { args, recoveryProcess, error } = operation;
  const { ownsPause } = recoveryProcess;
  const failure = await classifyFailure(args, error, { ownsPause });

  switch (failure.kind) {
    case "bug":
      // After a bug, a new process is more likely to succeed than this process.
      if (ownsPause) await recoverInBackground(recoveryProcess);
      return error;
    case "ensemble claimed":
      omitWritesFromExitMessage(args);
      return error;
    case "journal not opened":
      return error;
    case "cutover unfinished":
      return concludeUnfinishedCutover(operation, failure.error);
    case "other":
      return concludeOtherFailure(operation, failure.error);
  }
}

async function classifyFailure(
  args: MigrationArgs,
  error: unknown,
  { ownsPause }: { readonly ownsPause: boolean },
): Promise<Failure> {
  if (!(error instanceof MigrationError)) return { kind: "bug" };
  if (error instanceof EnsembleClaimed) return { kind: "ensemble claimed" };
  if (!getKnownJournal(args)) return { kind: "journal not opened" };

  // The journal may also show a pause that is not this operation's to end. Such a pause is left alone.
  if (!isResponsibleForPause(error, { ownsPause })) return { kind: "other", error };
  const isUnfinished = await withKnownHistory(args, isCutoverUnfinished);
  return { kind: isUnfinished ? "cutover unfinished" : "other", error };
}

/** Whether the failed operation has to end a write pause, if the journal shows a pause. */
function isResponsibleForPause(
  error: MigrationError,
  { ownsPause }: { readonly ownsPause: boolean },
): boolean {
  // An unreachable host or a lost lock has merely interrupted the operation, which may have been about to end an earlier pause.
  if (isAccessFailure(error)) return true;
  // A consumer whose repointing has failed for any other reason stays paused, as the option `onFailure` asks.
  if (error instanceof RepointFailed) return false;
  return ownsPause;
}

async function recoverInBackground(recoveryProcess: RecoveryProcess): Promise<void> {
  const noticeForOperator = await recoveryProcess.handOver();
  recoveryProcess.caller.log(noticeForOperator);
}

async function concludeUnfinishedCutover(
  { args, recoveryProcess }: FailedOperation,
  error: MigrationError,
): Promise<MigrationError> {
  const errorWithOutcome = await recoverAfterFailure(args, recoveryProcess, error);
  const { otherRun } = await observeAfterFailure(args, recoveryProcess.caller);
  // The lock was free between the failure and the recovery, so another run may have come between even if no lock was lost.
  const wasOvertaken = wasLockTakenOver(error, otherRun) || otherRun.hasMadeLatestPlan;
  return wasOvertaken ? createOvertakenError() : errorWithOutcome;
}

async function concludeOtherFailure(
  { args, recoveryProcess }: FailedOperation,
  error: MigrationError,
): Promise<MigrationError> {
  // A cutover may have ended before the failure, while a minority of the hosts was down. A background process waits for those hosts.
  await handOverMissedHosts(args, recoveryProcess);
  const { otherRun } = await observeAfterFailure(args, recoveryProcess.caller);
  return wasLockTakenOver(error, otherRun) ? createOvertakenError() : error;
}

/** A lock can be lost to a mere network failure. Only entries of another run in the journal show that somebody has taken over. */
function wasLockTakenOver(error: MigrationError, otherRun: OtherRun): boolean {
  return error instanceof LockLost && otherRun.hasWrittenToJournal;
}

/** This error does not advise `pulumi up`, because this run's configuration may reverse what the other run has done. */
function createOvertakenError(): MigrationError {
  return new DecisionRequiredError(
    "run-overtaken",
    "this run was interrupted, and another run has continued the migration since. Your configuration may be out of date. " +
      "Run pulumi-zookeeper status, and agree with the other operator before you change anything.",
  );
}
