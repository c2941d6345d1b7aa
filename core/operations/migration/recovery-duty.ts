/**
 * Decides for how long the _recovery process_ stays on duty. That is a detached process which ends a write pause if this process dies.
 *
 * A pause can outlast an operation. One `pulumi up` runs several operations in this process: first the move, which pauses the
 * consumers, and then one repointing for each consumer, which resumes it. Pulumi may be killed between any two of them. So the
 * recovery process keeps waiting from one operation to the next, until no repointing is due.
 *
 * `runOperation` calls these functions at the beginning and at the end of each operation. They ask the _known journal_, which is the
 * in-memory copy of the journal that the operations of this process share.
 */
import { adjustPoolTimeout } from "../../host/ssh/connection-pool";
import type { MigrationArgs } from "../../migration/inputs/args";
import type { KnownJournal } from "../../migration/session/known-journal";
import type { MigrationSession } from "../../migration/session/open";
import { getProcessState } from "../../migration/session/process-state";
import type { RecoveryProcess } from "../../migration/session/recovery-process";
import { RepointFailed } from "../repoint/repoint-errors";
import { getKnownJournal, withKnownHistory } from "./known-journal";
import { handOverMissedHosts } from "./missed-hosts";
import { listResumableConsumers } from "./resume-consumers";
import { isAccessFailure } from "./retryable-failures";

/** For an operation that finds consumers already paused: puts its recovery process on duty from the start. */
export async function inheritEarlierPause(
  session: MigrationSession,
  recoveryProcess: RecoveryProcess,
  { destroys }: { readonly destroys?: boolean },
): Promise<void> {
  // If another resource has taken the migration over, destroying this resource changes nothing. Its arguments may be out of date, so
  // no recovery may use them.
  if (destroys && (await session.findOtherOwner("migration")) !== undefined) return;
  recoveryProcess.inheritPause();
}

/** Stops the recovery process, unless paused consumers still await their repointing. */
export async function endDutyAfterSuccess(
  args: MigrationArgs,
  recoveryProcess: RecoveryProcess,
): Promise<void> {
  const consumersToRepoint = await withKnownHistory(args, listResumableConsumers);
  const isRepointingDue = consumersToRepoint.length > 0;
  keepConnectionsForRepointing({ isRepointingDue });

  // If an earlier operation has failed to repoint a consumer, the recovery process would only repeat that failure.
  const hasRepointingFailed = getKnownJournal(args)?.hasFailedRepointing;
  const mustStayOnDuty = isRepointingDue && !hasRepointingFailed;
  if (mustStayOnDuty) return;

  // Hosts that were down during the cutover still need its last steps. A separate background process waits for those hosts.
  await handOverMissedHosts(args, recoveryProcess);
  recoveryProcess.stop();
}

/**
 * Records what a failure means for the pause. Call this before deciding whether the failed operation has to recover.
 * @param failure.began when the operation began, in ISO 8601
 */
export function noteFailure(
  args: MigrationArgs,
  recoveryProcess: RecoveryProcess,
  { error, began }: { readonly error: unknown; readonly began: string },
): void {
  keepConnectionsForRepointing({ isRepointingDue: false });
  const journal = getKnownJournal(args);
  if (!journal) return;

  // A repointing that an unreachable host or a lost lock has interrupted is worth repeating, and so does not count as failed.
  // `endDutyAfterSuccess` reads this flag in the later operations.
  if (error instanceof RepointFailed && !isAccessFailure(error)) journal.hasFailedRepointing = true;

  // Suppose that an earlier command has left consumers paused, and its recovery process was still trying to resume them. That process
  // gave up when it saw this operation's plan in the journal. So this operation now has to end that pause, although it did not cause it.
  if (hasPlannedMoveSince(journal, began)) recoveryProcess.takeOverInheritedPause();
}

/** Stops the recovery process, unless another consumer's repointing still needs it. That repointing then stops it. */
export function endDutyAfterFailure(recoveryProcess: RecoveryProcess, error: unknown): void {
  const isOtherSessionRunningOrQueued = getProcessState().sessions.isBusy;
  const mustStayOnDuty = error instanceof RepointFailed && isOtherSessionRunningOrQueued;
  if (!mustStayOnDuty) recoveryProcess.stop();
}

/** While a repointing is due, idle SSH connections are kept longer, so that the pause does not include logging in again. */
function keepConnectionsForRepointing({ isRepointingDue }: { readonly isRepointingDue: boolean }): void {
  adjustPoolTimeout({ isPaused: isRepointingDue });
}

function hasPlannedMoveSince({ entries }: KnownJournal, since: string): boolean {
  return entries.some(
    (entry) => entry.event === "begin" && entry.plan.operation.kind === "move" && entry.at >= since,
  );
}
