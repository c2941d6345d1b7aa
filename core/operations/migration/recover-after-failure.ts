/**
 * If an operation fails in its cutover, writes may stay paused. This file ends that pause before the operation reports its failure.
 *
 * 1. For up to two minutes, this process tries to finish or undo the cutover, under a new lock (`unattended-recovery.ts`).
 * 2. Whatever then still has to wait for a host is handed over to a _background process_, which outlives this one.
 *
 * The operation fails in any case. Its error tells the operator both the original failure and the outcome of the recovery.
 */
import { DecisionRequiredError, isCausedBy, RunFailedError } from "../../engine/advice";
import { MigrationError, Refusal } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import { advise, SAME_COMMAND } from "../../engine/remedy";
import type { MigrationArgs } from "../../migration/inputs/args";
import type { Caller } from "../../migration/session/progress";
import type { RecoveryProcess } from "../../migration/session/recovery-process";
import { RepointFailed } from "../repoint/repoint-errors";
import { withKnownHistory } from "./known-journal";
import { handOverMissedHosts } from "./missed-hosts";
import { isWorthRetrying } from "./retryable-failures";
import { formatErrorHeadline, recoverUnattended } from "./unattended-recovery";

/** How long a failed run tries to end its cutover, before it leaves that to a background process. */
const RECOVERY_TIMEOUT_MS = 120_000;

/** The first attempt at a recovery is always made. The timeout limits only the further attempts. */
const NO_TIME_FOR_RETRIES_MS = 0;

/** A run has failed in its cutover, and the recovery goes on in the background. */
export class CutoverUnfinished extends MigrationError {}

type RecoveryOutcome =
  | { readonly kind: "recovered" }
  /** Another attempt would not help without the operator. */
  | { readonly kind: "failed"; readonly error: MigrationError }
  /** The time is up, but another attempt may succeed, for example once a host is back. */
  | { readonly kind: "retry later"; readonly error: MigrationError };

/** @returns the error with which the operation fails */
export async function recoverAfterFailure(
  args: MigrationArgs,
  backgroundProcess: RecoveryProcess,
  failure: MigrationError,
): Promise<MigrationError> {
  const { caller } = backgroundProcess;
  caller.log(`the cutover has not ended, and is being recovered: ${formatErrorHeadline(failure)}`);
  // The background process of an earlier command may still be trying to recover, and would compete with us for the lock.
  await backgroundProcess.evictEarlierCommandsChild();

  const outcome = await attemptRecovery(args, caller, failure);
  // A cutover needs only a quorum, so it can end although some hosts are down and _miss_ it. The background process waits for those
  // hosts, and completes the cutover there. With `retry later`, it takes over the whole recovery below, which includes that.
  if (outcome.kind !== "retry later") await handOverMissedHosts(args, backgroundProcess);
  // The hosts may be unreachable, so this comes from the journal as this process last read or wrote it.
  const activeSide = await withKnownHistory(args, ({ history }) => history.active);

  switch (outcome.kind) {
    case "recovered":
      return createRecoveredError(failure, activeSide);
    case "failed":
      return createRecoveryFailedError(failure, outcome.error, {
        isOnRequestedSide: activeSide === args.active,
      });
    case "retry later": {
      const handOverNotice = await backgroundProcess.handOver();
      return createUnfinishedError(failure, outcome.error, handOverNotice);
    }
  }
}

async function attemptRecovery(
  args: MigrationArgs,
  caller: Caller,
  failure: MigrationError,
): Promise<RecoveryOutcome> {
  // If the failure asks the operator to decide something, it must not be held back by minutes of retries.
  const needsOperator = isCausedBy(failure, Refusal, DecisionRequiredError);
  const timeoutMs = needsOperator ? NO_TIME_FOR_RETRIES_MS : RECOVERY_TIMEOUT_MS;
  try {
    await recoverUnattended(args, caller, { timeoutMs });
    return { kind: "recovered" };
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    return { kind: isWorthRetrying(error) ? "retry later" : "failed", error };
  }
}

function createRecoveredError(failure: MigrationError, activeSide: ActiveSide): MigrationError {
  const cause = unwrapFailure(failure);
  return new RunFailedError("cutover-recovered", {
    facts: `${cause.message}\nThe cutover was then recovered, and the ${activeSide} has the data.`,
    advice: advise`To finish this run, run ${SAME_COMMAND} again.`,
    cause,
  });
}

function createRecoveryFailedError(
  failure: MigrationError,
  recoveryError: MigrationError,
  { isOnRequestedSide }: { readonly isOnRequestedSide: boolean },
): MigrationError {
  // The `message` of a failed repointing consists of its `facts` and the advice to repeat the command. If the arguments ask for the
  // side that lacks the data, that command would move the data instead of only resuming the consumer, so the advice is left out.
  const isAdviceMisleading = recoveryError instanceof RepointFailed && !isOnRequestedSide;
  const reason = isAdviceMisleading ? recoveryError.facts : recoveryError.message;
  // The recovery often fails for the same reason as the run, so repeated lines are dropped.
  const distinctLines = new Set(`${unwrapFailure(failure).message}\n${reason}`.split("\n"));
  return new MigrationError(recoveryError.code, [...distinctLines].join("\n"), { cause: recoveryError });
}

function createUnfinishedError(
  failure: MigrationError,
  recoveryError: MigrationError,
  handOverNotice: string,
): CutoverUnfinished {
  const lines = [
    failure.message,
    `The recovery has not succeeded yet: ${formatErrorHeadline(recoveryError)}`,
    handOverNotice,
  ];
  return new CutoverUnfinished("cutover-unfinished", lines.join("\n"), { cause: failure });
}

/** Removes the errors that add the run's state and advice to a failure, because the recovery has made both out of date. */
function unwrapFailure(error: Error): Error {
  const isWrapper = error instanceof RunFailedError || error instanceof DecisionRequiredError;
  if (isWrapper && error.cause instanceof Error) return unwrapFailure(error.cause);
  return error;
}
