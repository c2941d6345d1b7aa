/**
 * Measures for how long a consumer could not write. That takes two runs: the move, and the repointing that changes the consumer's
 * configuration afterwards. There are two cases:
 *
 * - A consumer that _resumes at the cutover_ reaches the destination through the forwarded old addresses. It pauses for the
 *   cutover, and each of its servers pauses again while it is repointed.
 * - Any other consumer has one pause, which the move begins and the repointing ends.
 */
import { createInterval } from "../interval";
import type { Run } from "../journal";
import { listPhaseSteps } from "../step";
import { resumesAtCutover } from "./consumer-role";
import { measurePause, type Pause, type UnnamedPause } from "./pause";
import { listRollingPauses } from "./rolling-pauses";
import {
  mergeObservations,
  observedPauseSchema,
  pauseSummarySchema,
  readWritable,
  writableSchema,
  type Writable,
} from "./step-results";
import { findWritesPausedTime, findWritesResumedTime } from "./write-times";

/** Lists the consumer's pauses, which is none if its writes did not stop. */
export function listConsumerPauses(move: Run, consumer: string, repointing: Run): Pause[] {
  const startedAt = findPauseStart(move, consumer, repointing);
  if (startedAt === undefined) return [];
  const pauses = resumesAtCutover(move, consumer)
    ? [...measureCutoverPause(startedAt, { move, consumer, repointing }), ...listRollingPauses(repointing)]
    : measurePauseUntilRepointed(startedAt, repointing);
  return pauses.map((pause) => ({ name: consumer, ...pause }));
}

/**
 * Returns the text that a repointing states instead of a pause, such as `no meta server led for 2.3 s`. It describes an
 * interruption that the consumer's clients need not notice.
 */
export function findPauseSummary({ results }: Run): string | undefined {
  return [...results.values()]
    .map((result) => pauseSummarySchema.safeParse(result).data?.pauseSummary)
    .find((summary) => summary !== undefined);
}

/** Returns when the consumer's writes stopped, or undefined if they did not. */
function findPauseStart(move: Run, consumer: string, repointing: Run): string | undefined {
  const pausedByMoveAt = findWritesPausedTime(move, consumer);
  const lostServiceAt = findLostServiceTime(repointing);

  // A repointing has a `release` phase only if the consumer's writers were paused explicitly. Such writers stop when they are
  // paused, even if the consumer would have served them for longer.
  const hasPausedWriters = repointing.plan.stages.some(({ phase }) => phase === "release");
  if (hasPausedWriters) return findEarliestTime([pausedByMoveAt, lostServiceAt]);

  if (findPauseSummary(repointing) !== undefined) return undefined;
  return lostServiceAt ?? pausedByMoveAt;
}

/** Returns when the consumer's clients really lost their service, if a step of the repointing has observed that. */
function findLostServiceTime({ results }: Run): string | undefined {
  return [...results.values()]
    .map((result) => observedPauseSchema.safeParse(result).data?.pausedAt)
    .find((time) => time !== undefined);
}

function findEarliestTime(times: readonly (string | undefined)[]): string | undefined {
  const [earliest] = times.filter((time) => time !== undefined).sort();
  return earliest;
}

interface ConsumerRuns {
  readonly move: Run;
  readonly consumer: string;
  readonly repointing: Run;
}

/** Returns no pause for a consumer that no step has observed, because its writes may not pass through ZooKeeper at all. */
function measureCutoverPause(startedAt: string, runs: ConsumerRuns): UnnamedPause[] {
  const observed = findObservationsAfterCutover(runs);
  if (observed.blockedAt === undefined && observed.writableAt === undefined) return [];
  // The consumer cannot have resumed before ZooKeeper did.
  return [measurePause(startedAt, observed, { notBefore: findWritesResumedTime(runs.move) })];
}

/**
 * Returns when the consumer was last found blocked after the cutover, and when it was found writable. The move waits for each
 * of its servers in the `clean up` phase, but only for a limited time. If a server was still blocked then, the time at which
 * the repointing first found the consumer writable is used instead.
 */
function findObservationsAfterCutover({ move, consumer, repointing }: ConsumerRuns): Writable {
  const seenByMove = listPhaseSteps(move.plan, "clean up")
    .filter(({ params }) => params["consumer"] === consumer)
    .map(({ id }) => writableSchema.safeParse(move.results.get(id)).data);
  if (seenByMove.every((observed) => observed?.writableAt)) return mergeObservations(seenByMove);
  const seenByRepointing = repointing.entries.map(readWritable).find(({ writableAt }) => writableAt);
  const { blockedAt } = mergeObservations([...seenByMove, seenByRepointing]);
  return { blockedAt, writableAt: seenByRepointing?.writableAt };
}

/** Returns no pause if the repointing has not begun any step yet. */
function measurePauseUntilRepointed(startedAt: string, repointing: Run): UnnamedPause[] {
  const resumedAt = findWritesResumedTime(repointing);
  if (resumedAt === undefined) return [];

  // The end is exact if it is the time of an action, such as releasing the writers. But if it is the time at which a poll
  // found the servers writable, the pause may have ended earlier, and `measurePause` decides whether to say "at most".
  const lastPolls = mergeObservations(repointing.entries.map(readWritable));
  const endsWithPoll = lastPolls.writableAt === resumedAt;
  if (endsWithPoll) return [measurePause(startedAt, lastPolls)];
  return [createInterval(startedAt, resumedAt)];
}
