/**
 * When a failed `pulumi up` exits, its last lines tell the operator whether clients can write. A process that is exiting has no time
 * to ask the hosts, so `session/last-line.ts` formats that _exit message_ from the _known journal_, this process's in-memory record
 * of the migration. This file prepares that record right after the failure.
 */
import { ask } from "../../engine/ask";
import { showProgress } from "../../engine/progress";
import type { MigrationArgs } from "../../migration/inputs/args";
import { getMigrationId } from "../../migration/inputs/migration-id";
import { updateKnownEntries, type ObservedWrites } from "../../migration/session/known-journal";
import { withMigrationRuntime } from "../../migration/session/open";
import { getProcessState } from "../../migration/session/process-state";
import type { Caller } from "../../migration/session/progress";
import { readMigrationEntries, toHistory } from "../../migration/session/read-journal";
import { withShortConnectTimeouts } from "../../migration/session/short-timeouts";
import type { MigrationContext } from "../../migration/state/context";
import { findServingSide } from "../../migration/state/history";
import { observeWrites } from "../../migration/verification/observe-writes";
import { getKnownJournal } from "./known-journal";

/** What another process, such as another operator's command, has done since this process first read the journal. */
export interface OtherRun {
  readonly hasWrittenToJournal: boolean;
  /** Whether the latest move or repointing was planned by that process. */
  readonly hasMadeLatestPlan: boolean;
}

/**
 * Reads the journal again and asks the servers whether clients can write, as far as the hosts answer. Stores both results for the
 * exit message. Takes no lock.
 * @returns what the journal has shown about other processes
 */
export async function observeAfterFailure(
  args: MigrationArgs,
  caller: Caller,
): Promise<{ readonly otherRun: OtherRun }> {
  const journal = getKnownJournal(args);
  if (!journal) return { otherRun: { hasWrittenToJournal: false, hasMadeLatestPlan: false } };

  showProgress(caller, "checking whether clients can write");
  await withMigrationRuntime(withShortConnectTimeouts(args), async (runtime) => {
    const entries = await ask(readMigrationEntries(runtime, args));
    if (entries.state === "known") updateKnownEntries(journal, entries.value);
    const history = toHistory(journal.entries, args);
    journal.observed = await tryObservingWrites({ runtime, args, history });
  });

  // `updateKnownEntries` sets these two flags when it meets entries that this process has not written.
  const { isOvertaken = false, hasForeignPlan = false } = journal;
  return { otherRun: { hasWrittenToJournal: isOvertaken, hasMadeLatestPlan: hasForeignPlan } };
}

async function tryObservingWrites(context: MigrationContext): Promise<ObservedWrites> {
  const writes = await ask(observeWrites(context));
  if (writes.state === "known") return writes.value;
  return { side: findServingSide(context.history), state: "unknown" };
}

/** Drops the known journal, without which the exit message says nothing about this migration's writes. */
export function omitWritesFromExitMessage(args: MigrationArgs): void {
  getProcessState().journals.delete(getMigrationId(args));
}
