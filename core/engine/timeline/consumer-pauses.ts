/**
 * Measures for how long a consumer could not write. That takes two runs: the move, and the repointing that changes the consumer's
 * configuration afterwards. There are two cases:
 *
 * - A consumer that _resumes at the cutover_ reaches the destination through the forwarded old addresses. It has one pause for
 *   the cutover, which ends when a poll finds it writable. Each of its servers pauses again while it is repointed.
 * - Any other consumer has one pause, which lasts until the repointing lets it write again.
 *
 * In both cases, `consumer-pause-start.ts` says when the first pause begins. Whether the consumer's jobs were stopped makes no
 * difference here: that is a figure of its own (`writers.ts`).
 */
import { createInterval } from "../interval";
import type { Run } from "../journal";
import { listPhaseSteps, listSteps } from "../step";
import { findConsumerPauseStart, type ConsumerRuns } from "./consumer-pause-start";
import { resumesAtCutover } from "./consumer-role";
import { measurePause, type Pause, type UnnamedPause } from "./pause";
import { listRollingPauses } from "./rolling-pauses";
import { readWritable, takeLatestTimes, writableSchema, type Writable } from "./step-results";
import { findLastPolls, findWritesResumedTime } from "./write-times";
import { cutAtResumption, omitJobs } from "./writers";

/** Lists the consumer's pauses, which is none if its writes did not stop. */
export function listConsumerPauses(wholeMove: Run, consumer: string, wholeRepointing: Run): Pause[] {
  const [move, repointing] = [omitJobs(wholeMove), omitJobs(wholeRepointing)];
  const runs = { move, consumer, repointing };
  const startedAt = findConsumerPauseStart(runs);
  if (startedAt === undefined) return [];
  if (!resumesAtCutover(move, consumer)) {
    const untilResumption = omitJobs(cutAtResumption(wholeRepointing, consumer));
    return measurePauseUntilRepointed(startedAt, untilResumption).map((pause) => ({
      name: consumer,
      ...pause,
    }));
  }

  // A move does not wait for a consumer whose jobs it has stopped, because their repointing is more urgent.
  const polls = resumesAtCutover(wholeMove, consumer)
    ? findPollsAfterCutover(runs)
    : findFirstPollsOfServers(repointing);
  const pauses = [...measureCutoverPause(startedAt, polls, move), ...listRollingPauses(repointing)];
  return pauses.map((pause) => ({ name: consumer, ...pause }));
}

/** Returns when the last server was first found writable, and when one was last found blocked before that. */
function findFirstPollsOfServers({ plan, entries, deferred }: Run): Writable {
  const steps = listSteps(plan);
  const hostsByStep = new Map(steps.map(({ id, host }) => [id, host]));
  const deferredHosts = new Set(steps.filter(({ id }) => deferred.has(id)).map(({ host }) => host));
  const pollsByHost = new Map<string | undefined, Writable>();
  for (const entry of entries) {
    const poll = readWritable(entry);
    if (!("step" in entry) || (poll.blockedAt ?? poll.writableAt) === undefined) continue;
    const host = hostsByStep.get(entry.step);
    const earlier = pollsByHost.get(host);
    if (earlier?.writableAt === undefined) pollsByHost.set(host, takeLatestTimes([earlier, poll]));
  }
  // A deferred host is out of service like one that is down, and does not prolong the consumer's pause.
  const polls = [...pollsByHost]
    .filter(([host, { writableAt }]) => writableAt !== undefined || !deferredHosts.has(host ?? ""))
    .map(([, poll]) => poll);
  const latest = takeLatestTimes(polls);
  return polls.every(({ writableAt }) => writableAt !== undefined) ? latest : { blockedAt: latest.blockedAt };
}

/** Returns no pause for a consumer that no step has polled, because its writes may not pass through ZooKeeper at all. */
function measureCutoverPause(startedAt: string, polls: Writable, move: Run): UnnamedPause[] {
  if (polls.blockedAt === undefined && polls.writableAt === undefined) return [];
  // The consumer cannot have resumed before ZooKeeper did.
  return [measurePause(startedAt, polls, { notBefore: findWritesResumedTime(move) })];
}

/**
 * Returns when the consumer was last found blocked after the cutover, and when all its servers were found writable. The move polls
 * each server in its `clean up` phase, but only for a limited time.
 */
function findPollsAfterCutover({ move, consumer, repointing }: ConsumerRuns): Writable {
  const pollingSteps = listPhaseSteps(move.plan, "clean up").filter(
    ({ params }) => params["consumer"] === consumer,
  );
  if (pollingSteps.length === 0) return {};

  const pollsOfMove = pollingSteps.map(({ id }) => writableSchema.safeParse(move.results.get(id)).data);
  const haveAllServersResumed = pollsOfMove.every((poll) => poll?.writableAt);
  if (haveAllServersResumed) return takeLatestTimes(pollsOfMove);

  // The move has given up on a server. The times at which the other servers resumed do not end the consumer's pause, so the end
  // is taken from the repointing's first successful poll.
  const pollOfRepointing = repointing.entries.map(readWritable).find(({ writableAt }) => writableAt);
  const lastBlockedAt = takeLatestTimes([...pollsOfMove, pollOfRepointing]).blockedAt;
  return { blockedAt: lastBlockedAt, writableAt: pollOfRepointing?.writableAt };
}

/** Returns no pause if the repointing has not begun any step yet. */
function measurePauseUntilRepointed(startedAt: string, repointing: Run): UnnamedPause[] {
  // This is either the time of an action, such as a restart, or the time of the last poll.
  const resumedAt = findWritesResumedTime(repointing);
  if (resumedAt === undefined) return [];

  // An action ends the pause exactly. A poll only notices that the pause has ended, at some time since the previous poll, so
  // `measurePause` decides whether to say "at most".
  const lastPolls = findLastPolls(repointing);
  const isTimeOfPoll = resumedAt === lastPolls.writableAt;
  if (isTimeOfPoll) return [measurePause(startedAt, lastPolls)];
  return [createInterval(startedAt, resumedAt)];
}
