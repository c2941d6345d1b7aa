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

/** The two runs from which one consumer's pause is measured. Neither has the steps that pause or resume its writers. */
export interface ConsumerRuns {
  readonly move: Run;
  readonly consumer: string;
  readonly repointing: Run;
}

/** @returns undefined if the consumer's writes did not stop */
export function findConsumerPauseStart({ move, consumer, repointing }: ConsumerRuns): string | undefined {
  const stoppedByMoveAt = findConsumerPausedTime(move, consumer);
  const lostServiceAt = findLostServiceTime(repointing);

  // A summary, such as `no meta server led for 2.3 s`, means that the consumer was back before its clients lost their service.
  if (findPauseSummary(repointing) !== undefined) return undefined;

  return lostServiceAt ?? stoppedByMoveAt;
}
