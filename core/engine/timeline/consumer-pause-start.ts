/**
 * Finds when a consumer's write pause began. The journal can have two times for that:
 *
 * - The move knows when it stopped the consumer, or made ZooKeeper unavailable.
 * - The repointing may know when the consumer's clients really lost their service. Pegasus, for example, keeps serving for some
 *   seconds after the move has stopped its metas.
 */
import type { Run } from "../journal";
import { findLostServiceTime, findPauseSummary } from "./step-results";
import { findConsumerPausedTime } from "./write-times";

/** A consumer's name, the move, and the run that has repointed the consumer afterwards. */
export interface ConsumerRuns {
  readonly move: Run;
  readonly consumer: string;
  readonly repointing: Run;
}

/** @returns undefined if the consumer's writes did not stop */
export function findConsumerPauseStart({ move, consumer, repointing }: ConsumerRuns): string | undefined {
  const stoppedByMoveAt = findConsumerPausedTime(move, consumer);
  const lostServiceAt = findLostServiceTime(repointing);

  // Writers that the move has paused stop at once, even if the consumer would have served them for longer.
  if (hasPausedWriters(repointing)) return findEarliestTime([stoppedByMoveAt, lostServiceAt]);

  // A summary, such as `no meta server led for 2.3 s`, means that the consumer was back before its clients lost their service.
  if (findPauseSummary(repointing) !== undefined) return undefined;

  // Nothing has stopped the writers, so they have gone on for as long as the consumer served them.
  return lostServiceAt ?? stoppedByMoveAt;
}

/** Whether the move has paused the consumer's writers themselves. Only then does the repointing have to release them. */
function hasPausedWriters(repointing: Run): boolean {
  return repointing.plan.stages.some(({ phase }) => phase === "release");
}

function findEarliestTime(times: readonly (string | undefined)[]): string | undefined {
  const [earliest] = times.filter((time) => time !== undefined).sort();
  return earliest;
}
