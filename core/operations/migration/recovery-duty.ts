/**
 * Decides for how long the _recovery process_ stays on duty. That is a detached process which waits, and ends a write pause if this
 * process dies.
 *
 * A pause can outlast an operation. One `pulumi up` runs several operations in this process: first the move, which pauses the
 * consumers, and then one repointing for each consumer, which resumes it. Pulumi may be killed between any two of them. So the
 * recovery process keeps waiting from one operation to the next, until no repointing is due.
 *
 * `runOperation` calls these functions in each operation:
 *
 * | when                                          | function                 | effect                                           |
 * | --------------------------------------------- | ------------------------ | ------------------------------------------------ |
 * | at the start, if consumers are paused         | `guardEarlierPause`      | the recovery process goes on duty at once        |
 * | after a success                               | `settleDutyAfterSuccess` | it is stopped, unless a repointing is due        |
 * | after a failure, before this process recovers | `prepareToRecover`       | this operation may become liable for the pause   |
 * | after a failure, once it has recovered        | `settleDutyAfterFailure` | it is stopped, unless another repointing follows |
 *
 * They ask the _known journal_, which is the in-memory copy of the journal that the operations of this process share.
 */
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

/** An earlier operation has paused consumers. If this process dies, its recovery process now resumes them. */
export async function guardEarlierPause(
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
export async function settleDutyAfterSuccess(
  args: MigrationArgs,
  recoveryProcess: RecoveryProcess,
): Promise<void> {
  const consumersToRepoint = await withKnownHistory(args, listResumableConsumers);
  const isRepointingDue = consumersToRepoint.length > 0;

  // If an earlier operation has failed to repoint a consumer, the recovery process would only repeat that failure.
  const hasRepointingFailed = getKnownJournal(args)?.hasFailedRepointing;
  const mustStayOnDuty = isRepointingDue && !hasRepointingFailed;
  if (mustStayOnDuty) return;

  // Hosts that were down during the cutover still need its last steps. This starts a new background process to wait for those
  // hosts, which the `stop` below does not affect.
  await handOverMissedHosts(args, recoveryProcess);
  recoveryProcess.stop();
}

/**
 * Updates the facts by which `failed-operation.ts` and the later operations decide who ends the pause.
 * @param failure.began when the operation began, in ISO 8601
 */
export function prepareToRecover(
  args: MigrationArgs,
  recoveryProcess: RecoveryProcess,
  { error, began }: { readonly error: unknown; readonly began: string },
): void {
  const journal = getKnownJournal(args);
  if (!journal) return;
  if (hasRepointingFailedForGood(error)) journal.hasFailedRepointing = true;

  // An operation that fails normally has to end only a pause that it has caused itself. But suppose that an earlier command has left
  // consumers paused, and its recovery process was still trying to resume them. That process gives up when it sees a new plan in the
  // journal. So once this operation has planned a move, it has to end the earlier pause too.
  if (hasPlannedMoveSince(journal, began)) recoveryProcess.takeOverInheritedPause();
}

/** A repointing that an unreachable host or a lost lock has merely interrupted is worth repeating, and so does not count. */
function hasRepointingFailedForGood(error: unknown): boolean {
  return error instanceof RepointFailed && !isAccessFailure(error);
}

/** Stops the recovery process, unless another consumer's repointing still needs it. That repointing then stops it. */
export function settleDutyAfterFailure(recoveryProcess: RecoveryProcess, error: unknown): void {
  // Pulumi starts the consumers' repointings together, and their sessions take turns in one queue. So if a repointing has failed and
  // that queue is still busy, another repointing is running or waiting.
  const isOtherRepointingPending = error instanceof RepointFailed && getProcessState().sessions.isBusy;
  if (!isOtherRepointingPending) recoveryProcess.stop();
}

function hasPlannedMoveSince({ entries }: KnownJournal, since: string): boolean {
  return entries.some(
    (entry) => entry.event === "begin" && entry.plan.operation.kind === "move" && entry.at >= since,
  );
}
