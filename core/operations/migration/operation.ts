/**
 * Everything that happens around a migration, a rollback or a repointing, from the first connection to the report:
 *
 * 1. Connect, take the lock, and read the journal.
 * 2. Do the operation's work, and verify its outcome.
 * 3. Release the lock. After a failure, end the write pause that the operation may have left (`failed-operation.ts`).
 * 4. Write the report.
 *
 * If this process is killed during a write pause, nothing on the hosts ends that pause. So a detached _recovery process_ waits beside
 * the operation, and ends the pause if this process dies. `recovery-duty.ts` decides when that process is needed, and when it stops.
 */
import { MigrationError } from "../../engine/errors";
import type { MigrationArgs } from "../../migration/inputs/args";
import { addProgressLog, logFailure } from "../../migration/report/progress-log";
import { writeReport } from "../../migration/report/report";
import { withMigrationSession, type MigrationSession } from "../../migration/session/open";
import type { Caller } from "../../migration/session/progress";
import { RecoveryProcess } from "../../migration/session/recovery-process";
import { listPausedConsumers } from "../../migration/state/context";
import { handleFailedOperation } from "./failed-operation";
import { withKnownHistory } from "./known-journal";
import {
  guardEarlierPause,
  prepareToRecover,
  settleDutyAfterFailure,
  settleDutyAfterSuccess,
} from "./recovery-duty";
import { showPausedConsumers, trackPausesInStatusLine } from "./show-paused-consumers";

/** Receives the operation's log lines and progress. */
export interface OperationCaller extends Caller {
  /** Whether `progress.log` and the report are written to the directory `reports`. @default false */
  readonly writesReports?: boolean;
}

export interface Reported {
  /** The path of the report, if a report was written. */
  readonly report?: string;
}

interface MigrationOperation<Result> {
  /** Does the work, while the session holds the lock. */
  readonly act: (session: MigrationSession) => Promise<Result>;
  /** Observes the outcome of an `act` that has succeeded. @default `act` verifies its own outcome */
  readonly verify?: (session: MigrationSession) => Promise<void>;
  /** Whether a successful operation gets no report. @default false */
  readonly skipsReport?: (result: Result) => boolean;
  /** Whether the operation is `pulumi destroy`. @default false */
  readonly destroys?: boolean;
}

/**
 * @returns the result of `act`, and the path of the report if a report was written
 * @throws MigrationError if the operation fails. If it has left writes paused, this first tries for some minutes to end that pause
 */
export async function runOperation<Result>(
  args: MigrationArgs,
  operationCaller: OperationCaller,
  operation: MigrationOperation<Result>,
): Promise<{ readonly result: Result } & Reported> {
  const began = new Date().toISOString();
  const { writesReports } = operationCaller;
  const caller = addStatusLineAndLogFile(args, operationCaller);
  const reportOptions = { args, progress: caller, destroys: operation.destroys };
  // This launches nothing yet. The detached process is started with the first phase of a move.
  const recoveryProcess = new RecoveryProcess(args, caller);

  let result: Result;
  try {
    result = await actUnderLock(args, recoveryProcess, operation);
  } catch (error) {
    prepareToRecover(args, recoveryProcess, { error, began });
    const finalError = await handleFailedOperation({ args, recoveryProcess, error });
    settleDutyAfterFailure(recoveryProcess, error);
    if (writesReports && finalError instanceof MigrationError) {
      await writeReport(reportOptions, { error: finalError.message, since: began });
      logFailure(args, finalError);
    }
    throw finalError;
  }

  await settleDutyAfterSuccess(args, recoveryProcess);
  if (!writesReports || operation.skipsReport?.(result)) return { result };
  return { result, report: await writeReport(reportOptions) };
}

/** Wraps the caller, so that the operation's progress also updates the terminal's status line and, if wanted, `progress.log`. */
function addStatusLineAndLogFile(args: MigrationArgs, { writesReports, ...caller }: OperationCaller): Caller {
  return trackPausesInStatusLine(args, writesReports ? addProgressLog(caller, args.reports) : caller);
}

function actUnderLock<Result>(
  args: MigrationArgs,
  recoveryProcess: RecoveryProcess,
  { act, verify, destroys }: MigrationOperation<Result>,
): Promise<Result> {
  // The session reports its progress through the recovery process, which thus learns when a write pause is near.
  return withMigrationSession(args, recoveryProcess.caller, async (session) => {
    const { isAnyPaused } = await refreshPausedConsumers(args);
    if (isAnyPaused) await guardEarlierPause(session, recoveryProcess, { destroys });

    const result = await act(session);
    await refreshPausedConsumers(args);
    await verify?.(session);
    return result;
  });
}

/**
 * Shows in the status line which consumers a move has stopped from writing. This asks no host: the open session has read the journal,
 * and keeps this process's copy of it up to date.
 */
function refreshPausedConsumers(args: MigrationArgs): Promise<{ readonly isAnyPaused: boolean }> {
  return withKnownHistory(args, (context) => {
    showPausedConsumers(context);
    return { isAnyPaused: listPausedConsumers(context).length > 0 };
  });
}
