/** Turns the entries of the whole journal into the list of its runs. */
import { groupBy } from "../group-by";
import type { StepDescriber } from "../stored-plan";
import { dropSupersededEntries } from "../superseded";
import type { Entry } from "./entry";
import { replayRun } from "./replay";
import type { Run } from "./run";
import { compareRuns } from "./run-order";
import { splitOffUndoneContinuations } from "./undone-continuations";

/**
 * Returns the runs, the oldest first.
 * @param describe supplies the steps' texts; needed only if the steps will be displayed
 */
export function reconstructRuns(entries: readonly Entry[], describe?: StepDescriber): Run[] {
  const validEntriesByRun = groupBy(entries, ({ run }) => run).map(listValidEntries);
  // If the rest of a move was appended to a standby and then undone, that attempt is shown as a run of its own.
  const entriesByRun = validEntriesByRun.flatMap(splitOffUndoneContinuations);
  const runs = entriesByRun.map((runEntries) => replayRun(runEntries, describe));
  return runs.filter((run) => run !== undefined).sort(compareRuns);
}

/** Sorts the entries of one run, and drops those that a killed process has left and a later process has superseded. */
function listValidEntries(runEntries: readonly Entry[]): Entry[] {
  return dropSupersededEntries(runEntries.toSorted((a, b) => a.seq - b.seq));
}
