/**
 * Makes an undone continuation of a standby a run of its own.
 *
 * A _standby_ is the first part of a live move, run in advance. A second `begin` entry in the same run starts its _continuation_,
 * which is the rest of the move. If only the continuation is undone, a `reverted` entry makes the run a standby again, which may be
 * continued once more. The journal then has:
 *
 *     begin  …standby…  begin  …continuation…  reverted  …later entries…
 *
 * These entries tell of two things: a move that was tried and undone, and a standby that is still there. A run has only one plan
 * and one outcome, so they are split into two runs:
 *
 *     the undone move   begin  …continuation…  end (undone)
 *     the standby       begin  …standby…  reverted  …later entries…
 */
import type { BeginEntry, Entry } from "./entry";
import { findContinuation } from "./run";
import { numberContinuedMove, numberRemainingStandby } from "./run-order";

/**
 * @param entries the entries of one run, in sequence order
 * @returns the entries of each undone move, followed by those of the run that remains
 */
export function splitOffUndoneContinuations(entries: readonly Entry[]): (readonly Entry[])[] {
  const parts = splitAtFirstRevert(entries);
  if (!parts) return [entries];
  // The later entries may have another undone continuation. Each pass removes one, so the recursion ends.
  return [buildUndoneMove(parts), ...splitOffUndoneContinuations(buildRemainingStandby(parts))];
}

/** The parts of the first diagram above. */
interface RevertedRun {
  readonly standbyBegin: BeginEntry;
  readonly standbyEntries: readonly Entry[];
  readonly continuationBegin: BeginEntry;
  readonly continuationEntries: readonly Entry[];
  readonly reverted: Entry;
  readonly laterEntries: readonly Entry[];
}

/** Returns undefined if the run has no continuation that was reverted. */
function splitAtFirstRevert(entries: readonly Entry[]): RevertedRun | undefined {
  const [standbyBegin] = entries;
  const continuationBegin = findContinuation({ entries });
  if (standbyBegin?.event !== "begin" || !continuationBegin) return undefined;
  const continuationIndex = entries.indexOf(continuationBegin);
  const reverted = entries.slice(continuationIndex).find((entry) => entry.event === "reverted");
  if (!reverted) return undefined;
  const revertedIndex = entries.indexOf(reverted);
  return {
    standbyBegin,
    standbyEntries: entries.slice(1, continuationIndex),
    continuationBegin,
    continuationEntries: entries.slice(continuationIndex + 1, revertedIndex),
    reverted,
    laterEntries: entries.slice(revertedIndex + 1),
  };
}

function buildUndoneMove({ continuationBegin, continuationEntries, reverted }: RevertedRun): Entry[] {
  // A run takes its id from its first entry, so only that entry needs the new id.
  const run = `${continuationBegin.run}-${continuationBegin.seq}`;
  const number = numberContinuedMove(continuationBegin.number);
  return [
    { ...continuationBegin, run, number },
    ...continuationEntries,
    { ...reverted, event: "end", outcome: "undone" },
  ];
}

/** The standby keeps the `reverted` entry, because a process that resumes a run numbers its entries on from the run's last. */
function buildRemainingStandby({
  standbyBegin,
  standbyEntries,
  continuationBegin,
  reverted,
  laterEntries,
}: RevertedRun): Entry[] {
  const number = numberRemainingStandby(continuationBegin.number);
  return [{ ...standbyBegin, number }, ...standbyEntries, reverted, ...laterEntries];
}
