/**
 * Everything that happens around a migration, a rollback or a repointing, from the first connection to the report: connect and
 * lock, act, verify, unlock, report. The provider has completed the arguments with `discoverMigration` just before.
 *
 * An operation may pause writes, and must not leave them paused. So it is accompanied by a {@link RecoveryProcess}, a detached
 * process that ends the pause if this one dies. After an ordinary failure, `failed-operation.ts` ends the pause.
 *
 * A consumer is _paused_ from the move that stops its writes until its repointing, which is a later operation, usually in the same
 * process. The operations of a process share the _known journal_: the journal as this process has last read and written it.
 */
import { MigrationError } from "../../engine/errors";
import type { MigrationArgs } from "../../migration/inputs/args";
import { addProgressLog, logFailure } from "../../migration/report/progress-log";
import { writeReport } from "../../migration/report/report";
import { withMigrationSession, type MigrationSession } from "../../migration/session/open";
import type { Caller } from "../../migration/session/progress";
import { RecoveryProcess } from "../../migration/session/recovery-process";
import { adjustPoolTimeout } from "../../migration/session/runtime";
import { listPausedConsumers } from "../../migration/state/context";
import { concludeFailure } from "./failed-operation";
import { getKnownJournal, withKnownHistory } from "./known-journal";
import { handOverMissedHosts } from "./missed-hosts";
import { listResumableConsumers } from "./recovery-attempt";
import { showPausedConsumers, trackPausesInStatusLine } from "./show-paused-consumers";

export interface OperationCaller extends Caller {
  /** Whether `progress.log` and the report are written to the directory `reports`. @default false */
  readonly writesReports?: boolean;
}

export interface Reported {
  /** The path of the report, if one was written. */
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
 * @returns the result of `act`, and the path of the report if one was written
 * @throws MigrationError once writes have resumed, or `cutover-unfinished` if the run has to end before that
 */
export async function runOperation<Result>(
  args: MigrationArgs,
  { writesReports, ...plainCaller }: OperationCaller,
  operation: MigrationOperation<Result>,
): Promise<{ readonly result: Result } & Reported> {
  const began = new Date().toISOString();
  const trackingCaller = trackPausesInStatusLine(args, plainCaller);
  const caller = writesReports ? addProgressLog(trackingCaller, args.reports) : trackingCaller;
  const reporting = { args, progress: caller, destroys: operation.destroys };
  // This launches nothing yet. The detached process is started with the first phase of a move.
  const recovery = new RecoveryProcess(args, caller);

  let result: Result;
  try {
    result = await actUnderLock(args, recovery, operation);
  } catch (error) {
    const failure = await concludeFailure(args, recovery, { error, began });
    if (writesReports && failure instanceof MigrationError) {
      await writeReport(reporting, { error: failure.message, since: began });
      logFailure(args, failure);
    }
    throw failure;
  }

  await concludeSuccess(args, recovery);
  if (!writesReports || operation.skipsReport?.(result)) return { result };
  return { result, report: await writeReport(reporting) };
}

function actUnderLock<Result>(
  args: MigrationArgs,
  recovery: RecoveryProcess,
  operation: MigrationOperation<Result>,
): Promise<Result> {
  const { act, verify, destroys } = operation;
  // `recovery.caller` is the operation's caller, wrapped so that the recovery process learns which phase has begun.
  return withMigrationSession(args, recovery.caller, async (session) => {
    const pausedBefore = await withKnownHistory(args, listPausedConsumers);
    showPausedConsumers(args, pausedBefore);
    if (pausedBefore.length > 0) await inheritEarlierPause(session, recovery, { destroys });

    const result = await act(session);

    showPausedConsumers(args, await withKnownHistory(args, listPausedConsumers));
    await verify?.(session);
    return result;
  });
}

/** Makes this operation's recovery process responsible for the consumers that an earlier run has left paused. */
async function inheritEarlierPause(
  session: MigrationSession,
  recovery: RecoveryProcess,
  { destroys }: { readonly destroys?: boolean },
): Promise<void> {
  // If another resource has taken the migration over, deleting this resource changes nothing. Its arguments may be out of date, so
  // no recovery may use them.
  if (destroys && (await session.findOtherOwner("migration")) !== undefined) return;
  recovery.inheritPause();
}

/**
 * Stops the recovery process, unless consumers are still paused. Their own resources will repoint them next, but Pulumi may be
 * killed before it gets there.
 */
async function concludeSuccess(args: MigrationArgs, recovery: RecoveryProcess): Promise<void> {
  // These are the paused consumers, unless another process has planned something since, and so has taken charge of them.
  const consumersToResume = await withKnownHistory(args, listResumableConsumers);
  const isRepointingDue = consumersToResume.length > 0;
  // While a repointing is due, idle SSH connections are kept longer, so that the pause does not include logging in again.
  adjustPoolTimeout({ isPaused: isRepointingDue });

  // If an earlier operation in this process has failed to repoint a consumer, the recovery process must not try that again.
  const hasEarlierRepointingFailed = getKnownJournal(args)?.hasFailedRepointing;
  if (isRepointingDue && !hasEarlierRepointingFailed) return;
  await handOverMissedHosts(args, recovery);
  recovery.stop();
}
