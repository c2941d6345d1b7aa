/** Reads a managed ensemble's own journal, which records its installations, changes and removals. Takes no lock. */
import { reconstructRuns, type Run } from "../../engine/journal";
import { readJournal } from "../../migration/session/unlocked-journal";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";

export async function readRuns(runtime: RuntimeContext): Promise<Run[]> {
  return reconstructRuns(await readJournal(runtime, runtime.hostNames));
}

/** Reads the runs after the last run that has ended. Maintenance runs are ignored. */
export async function readUnfinishedRuns(runtime: RuntimeContext): Promise<Run[]> {
  const runs = (await readRuns(runtime)).filter(({ plan }) => plan.operation.kind !== "maintenance");
  return runs.slice(runs.findLastIndex(({ outcome }) => outcome) + 1);
}

export function findLastFinishedChange(runs: readonly Run[]): Run | undefined {
  return runs.findLast(({ plan, outcome }) => plan.operation.kind === "install" && outcome === "done");
}
