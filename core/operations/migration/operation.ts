/**
 * Everything that happens around a migration, a rollback or a repointing, from the first connection to the report: connect and
 * lock, act, verify, unlock, report. The provider has completed the arguments with `discoverMigration` just before.
 *
 * An operation may pause writes, and must not leave them paused. So it is accompanied by a {@link RecoveryProcess}, a detached
 * process that ends the pause if this one dies. After an ordinary failure, `failed-operation.ts` ends the pause.
 */
import { MigrationError } from "../../engine/errors";
import type { MigrationArgs } from "../../migration/inputs/args";
import { getMigrationId } from "../../migration/inputs/migration-id";
import { addProgressLog, logFailure } from "../../migration/report/progress-log";
import { writeReport } from "../../migration/report/report";
import { withMigrationSession, type MigrationSession } from "../../migration/session/open";
import { getProcessState } from "../../migration/session/process-state";
import type { Caller } from "../../migration/session/progress";
import { RecoveryProcess } from "../../migration/session/recovery-process";
import { adjustPoolTimeout } from "../../migration/session/runtime";
import { WaitingConsumers } from "../../migration/session/waiting-consumers";
import { listPausedConsumers } from "../../migration/state/context";
import { concludeFailure, handOverMissedHosts } from "./failed-operation";
import { getKnownJournal, withKnownHistory } from "./known-journal";
import { listResumableConsumers } from "./recovery-attempt";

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
  const trackingCaller = trackWaitingConsumers(args, plainCaller);
  const caller = writesReports ? addProgressLog(trackingCaller, args.reports) : trackingCaller;
  const reporting = { args, progress: caller, destroys: operation.destroys };
  // The detached process is not launched yet. That happens with the first phase of a move.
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

  await stopRecoveryUnlessNeeded(args, recovery);
  if (!writesReports || operation.skipsReport?.(result)) return { result };
  return { result, report: await writeReport(reporting) };
}

function actUnderLock<Result>(
  args: MigrationArgs,
  recovery: RecoveryProcess,
  { act, verify, destroys }: MigrationOperation<Result>,
): Promise<Result> {
  return withMigrationSession(args, recovery.caller, async (session) => {
    const alreadyPaused = await updatePausedConsumers(args);
    // This operation takes over the duty to end an earlier pause, unless it only deletes a resource that no longer owns
    // the migration. Such a deletion changes nothing, and a recovery must not use its outdated arguments.
    const deletesPreviousOwner = async () =>
      destroys && (await session.findOtherOwner("migration")) !== undefined;
    if (alreadyPaused.length > 0 && !(await deletesPreviousOwner())) recovery.inheritPause();
    const result = await act(session);
    await updatePausedConsumers(args);
    await verify?.(session);
    return result;
  });
}

/**
 * Stops the recovery process after a successful operation, unless consumers are still paused. Their pause lasts until
 * their own resources have repointed them, and Pulumi may be killed before it gets there.
 */
async function stopRecoveryUnlessNeeded(args: MigrationArgs, recovery: RecoveryProcess): Promise<void> {
  const resumableConsumers = await withKnownHistory(args, listResumableConsumers);
  const isPaused = resumableConsumers.length > 0;
  adjustPoolTimeout({ isPaused });
  // The recovery process would repoint the paused consumers. It must not retry a repointing that has already failed.
  const mayRecoveryRepoint = !getKnownJournal(args)?.hasFailedRepointing;
  if (isPaused && mayRecoveryRepoint) return;
  await handOverMissedHosts(args, recovery);
  recovery.stop();
}

/** Wraps a caller so that its steps update the process's {@link WaitingConsumers}, which the status line shows. */
function trackWaitingConsumers(args: MigrationArgs, caller: Caller): Caller {
  const waiting = getWaitingConsumers(args);
  const names = args.consumers.map(({ name }) => name);
  return {
    ...caller,
    step(event) {
      waiting.followStep(event, names);
      caller.step?.(event);
    },
  };
}

/** @returns the names of the consumers that the journal has as paused */
async function updatePausedConsumers(args: MigrationArgs): Promise<string[]> {
  const names = (await withKnownHistory(args, listPausedConsumers)).map(({ name }) => name);
  getWaitingConsumers(args).setPaused(names);
  return names;
}

function getWaitingConsumers(args: MigrationArgs): WaitingConsumers {
  const { waitingConsumers } = getProcessState();
  const waiting = waitingConsumers.get(getMigrationId(args)) ?? new WaitingConsumers();
  waitingConsumers.set(getMigrationId(args), waiting);
  return waiting;
}
