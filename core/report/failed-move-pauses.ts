/**
 * Lists the write pauses of a move that has failed or is unfinished.
 *
 * A live cutover journals a `writes` entry whenever it pauses or resumes writes, in each of its attempts. If those entries tell
 * the whole story, they give the exact pauses. Otherwise the pause is taken to last until the move's last entry, undo included.
 */
import { createInterval, toEnclosingInterval } from "../engine/interval";
import type { Entry, Run } from "../engine/journal";
import { blocksWrites } from "../engine/step";
import type { Pause } from "../engine/timeline";

/** @param pausedAt when the move first stopped any writes */
export function listPausesOfFailedMove(move: Run, pausedAt: string): Pause[] {
  if (hasCutoverRecordedAllPauses(move)) return listRecordedPauses(move);
  return [measureUntilLastEntry("the move", pausedAt, move)];
}

function hasCutoverRecordedAllPauses(move: Run): boolean {
  // If an earlier stage has stopped a consumer, writes were paused before the cutover began.
  const firstBlockingStage = move.plan.stages.find(blocksWrites);
  if (firstBlockingStage?.phase !== "cutover") return false;

  // A cutover that was killed has no `failed` entry, and may not have recorded its last pause either.
  const cutoverId = firstBlockingStage.steps[0]?.id;
  const hasReportedFailure = move.entries.some(
    (entry) => entry.event === "failed" && entry.step === cutoverId,
  );
  const endsWhilePaused = listWritesEntries(move).at(-1)?.state === "paused";
  return hasReportedFailure && !endsWhilePaused;
}

function listWritesEntries({ entries }: Run): Extract<Entry, { event: "writes" }>[] {
  return entries.filter((entry) => entry.event === "writes");
}

/** Each `resumed` entry ends a pause that has begun with the entry before it. Empty if the cutover never froze a server. */
function listRecordedPauses(move: Run): Pause[] {
  const pauses: Pause[] = [];
  let previousChangeAt: string | undefined;
  for (const { state, since } of listWritesEntries(move)) {
    if (state === "resumed")
      pauses.push({ name: "ZooKeeper", ...createInterval(previousChangeAt ?? since, since) });
    previousChangeAt = since;
  }
  return pauses;
}

/** For a run that has not succeeded. If it is unfinished, the pause may still be going on. */
export function measureUntilLastEntry(name: string, from: string, { entries, outcome }: Run): Pause {
  const pause = { name, ...toEnclosingInterval([from, entries.at(-1)?.at ?? from]) };
  return outcome === undefined ? { ...pause, bound: "at least" } : pause;
}
