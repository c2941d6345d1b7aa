/** Sorts the journal's entries into runs, and puts the runs in order. `replay.ts` derives the state of each run. */
import { groupBy } from "../group-by";
import type { StepDescriber } from "../stored-plan";
import { dropSupersededEntries } from "../superseded";
import type { BeginEntry, Entry } from "./entry";
import { replayRun } from "./replay";
import { findContinuation, type Run } from "./run";

/**
 * Reconstructs the runs from journal entries, oldest first. Runs are sorted by number, or by time if they have no
 * number.
 * @param describe supplies the steps' texts; needed only if the steps will be displayed
 */
export function reconstructRuns(entries: readonly Entry[], describe?: StepDescriber): Run[] {
  return groupBy(entries, ({ run }) => run)
    .map((runEntries) => dropSupersededEntries(runEntries.sort((a, b) => a.seq - b.seq)))
    .flatMap(splitOffRevertedMoves)
    .map((runEntries) => replayRun(runEntries, describe))
    .filter((run) => run !== undefined)
    .sort(compareRuns);
}

function compareRuns(a: Run, b: Run): number {
  const byNumber = (a.number ?? -1) - (b.number ?? -1);
  if (byNumber !== 0) return byNumber;
  return a.begun < b.begun ? -1 : 1;
}

/**
 * Turns each undone continuation of a standby into a run of its own.
 *
 * A _standby_ is the first part of a live move, run in advance. A second `begin` entry starts its _continuation_, which
 * is the rest of the move. If that is undone, a `reverted` entry makes the run a standby again, which may be continued
 * once more:
 *
 *     begin  …standby…  begin  …continuation…  reverted  begin  …continuation…  end
 *                       └─────── an undone run ───────┘
 *
 * @param entries the entries of one run, in sequence order
 * @returns the entries of each undone run, followed by the entries that remain
 */
function splitOffRevertedMoves(entries: readonly Entry[]): (readonly Entry[])[] {
  const parts = splitAtFirstRevert(entries);
  if (!parts) return [entries];
  const { standbyBegin, standbyEntries, continuationBegin, continuationEntries, reverted, laterEntries } =
    parts;
  const { undoneNumber, standbyNumber } = numberRunsAfterRevert(continuationBegin);

  // The undone run gets an id and an end of its own.
  const undoneRun: Entry[] = [
    { ...continuationBegin, run: `${continuationBegin.run}-${continuationBegin.seq}`, number: undoneNumber },
    ...continuationEntries,
    { ...reverted, event: "end", outcome: "undone" },
  ];
  const remaining = [
    { ...standbyBegin, number: standbyNumber },
    ...standbyEntries,
    reverted,
    ...laterEntries,
  ];
  return [undoneRun, ...splitOffRevertedMoves(remaining)];
}

/** Cuts a run's entries into the parts of the diagram above. Returns undefined if no continuation was reverted. */
function splitAtFirstRevert(entries: readonly Entry[]) {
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

/**
 * Chooses the numbers by which an undone continuation and its standby are sorted.
 *
 * The number in a `begin` entry counts the earlier runs. A continuation is appended to its standby and adds no run, so if its
 * number is 5, the next new run gets the number 5 too. The undone run and the standby belong between that run and run 4, so
 * they get 4.5 and 4.75. The standby comes last, because it is still the migration's current move.
 */
function numberRunsAfterRevert(continuation: BeginEntry) {
  const nextRunNumber = continuation.number ?? 0;
  return { undoneNumber: nextRunNumber - 0.5, standbyNumber: nextRunNumber - 0.25 };
}
