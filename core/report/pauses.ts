/**
 * Reads from the journal the write pauses of a move: ZooKeeper's own, and those of the consumers. The terminal, `progress.log`, the
 * report and `status` all state these, in the words of `format-pauses.ts`.
 *
 * A _run group_ is a move together with the repointings and the maintenance after it (`run-groups.ts`).
 */
import { createInterval, toEnclosingInterval } from "../engine/interval";
import type { Entry, Run } from "../engine/journal";
import { movesWholeEnsemble } from "../engine/route";
import {
  findConsumerPausedTime,
  findPauseSummary,
  findWritesPausedTime,
  findWritesResumedTime,
  findZooKeeperPause,
  isAddedAfterMove,
  listConsumerPauses,
  resumesAtCutover,
  type Pause,
} from "../engine/timeline";
import { listPausesOfFailedMove, measureUntilLastEntry } from "./failed-move-pauses";
import { findMoveRun, findRepointings } from "./run-groups";

/** @param earlier the runs that preceded the group */
export function listPauses(runGroup: readonly Run[], earlier: readonly Run[] = []): Pause[] {
  const move = findMoveRun(runGroup);
  const undoEntries = listUndoEntriesAfterEnd(move);
  if (undoEntries.length > 0)
    return [{ name: "the undo", ...toEnclosingInterval(undoEntries.map(({ at }) => at)) }];

  const pausedAt = findWritesPausedTime(move);
  if (pausedAt === undefined) return [];
  if (move.outcome !== "done") return listPausesOfFailedMove(move, pausedAt);

  const consumerPauses: Pause[] = [];
  for (const [consumer, repointing] of findRepointings(runGroup)) {
    // A consumer that was declared only after the move was not paused by it.
    if (isAddedAfterMove([...earlier, ...runGroup], move, consumer)) continue;
    const hasResumed = repointing.outcome === "done" || resumesAtCutover(move, consumer);
    if (hasResumed) {
      consumerPauses.push(...listConsumerPauses(move, consumer, repointing));
    } else {
      // The consumer has waited for a repointing that has not succeeded.
      const waitingSince = findConsumerPausedTime(move, consumer) ?? pausedAt;
      consumerPauses.push(measureUntilLastEntry(consumer, waitingSince, repointing));
    }
  }

  // In a partial move, both ensembles keep serving, so ZooKeeper itself has no pause.
  const isPartial = move.plan.route !== undefined && !movesWholeEnsemble(move.plan.route);
  if (isPartial) return consumerPauses;
  return [measureZooKeeperPause(move, pausedAt), ...consumerPauses];
}

/**
 * A move without a commit, such as a copy of some roots, has no point of no return. It can therefore still be undone after it has
 * finished, for example if its consumer cannot be repointed. The duration of that undo is then reported as the only pause.
 * @returns the entries of such an undo. Empty if there was none, or if it was cancelled (`kept`)
 */
function listUndoEntriesAfterEnd({ entries }: Run): readonly Entry[] {
  const endIndex = entries.findIndex((entry) => entry.event === "end" && entry.outcome === "done");
  if (endIndex === -1 || entries.at(-1)?.event === "kept") return [];
  return entries.slice(endIndex + 1);
}

/** Uses the times that the commit has recorded. A move without a commit has only the times of its steps. */
function measureZooKeeperPause(move: Run, pausedAt: string): Pause {
  const name = "ZooKeeper";
  const pause = findZooKeeperPause(move);
  if (!pause) return { name, ...createInterval(pausedAt, findWritesResumedTime(move) ?? pausedAt) };
  return {
    name,
    ...createInterval(pause.from, pause.to),
    bound: pause.isUnconfirmed ? "at least" : undefined,
    abortedSeconds: pause.abortedMs.map((ms) => ms / 1000),
  };
}

/** Lists what the repointings have measured instead of a pause, as in `pegasus: no meta server led for 2.3 s`. */
export function listPauseSummaries(runGroup: readonly Run[]): string[] {
  return [...findRepointings(runGroup)].flatMap(([consumer, run]) => {
    const summary = findPauseSummary(run);
    return summary === undefined ? [] : [`${consumer}: ${summary}`];
  });
}
