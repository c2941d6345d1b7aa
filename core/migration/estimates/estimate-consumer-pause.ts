/**
 * Estimates how long a consumer cannot write if a move leaves it paused until it is repointed. Pure.
 *
 * The wait is the sum of four terms. The first two together are the consumer's *outage*.
 * 1. ZooKeeper's own pause.
 * 2. The steps that repoint the consumer. Consumers are repointed one after the other, so at worst it waits for all of them.
 * 3. Pulumi's change from the migration's resource to the consumer's, unless the move releases the consumer itself.
 * 4. The time that the consumer's servers need to get ready after they have opened a new ZooKeeper session.
 */
import type { ConsumerState } from "../../consumers/driver";
import type { SecondsRange } from "../../engine/interval";
import type { LinkSpeed } from "../../zookeeper/relay/measure";
import {
  chooseCosts,
  estimateStagesSeconds,
  listPausedUntilRepointed,
  type PlannedMove,
} from "./estimate-repointing";

/** A consumer's server gets a new session when it is repointed and, if it is forwarded, one before that at the cutover. */
const MAX_NEW_SESSIONS = 2;

interface Measurements {
  readonly zookeeperPause: SecondsRange;
  /** The speed of the operator's connection to the hosts, on which the duration of each step depends. */
  readonly link: LinkSpeed;
}

/** Adds up the first two terms. */
export function estimateOutage(
  move: PlannedMove,
  consumer: ConsumerState,
  { zookeeperPause, link }: Measurements,
): SecondsRange {
  const slowestRepointings = listPausedUntilRepointed(move).map(
    (paused) => estimateStagesSeconds(move, paused, link).high,
  );
  return {
    low: zookeeperPause.low + estimateStagesSeconds(move, consumer, link).low,
    high: slowestRepointings.reduce((sum, seconds) => sum + seconds, zookeeperPause.high),
  };
}

/** Adds the last two terms to the outage, and rounds to whole seconds. */
export function estimateWholePause(
  move: PlannedMove,
  consumer: ConsumerState,
  { outage, secondsPerNewSession }: { readonly outage: SecondsRange; readonly secondsPerNewSession: number },
): SecondsRange {
  const { handOverSeconds } = chooseCosts(move, consumer);
  return {
    low: Math.max(1, Math.round(outage.low + handOverSeconds.low)),
    high: Math.ceil(outage.high + handOverSeconds.high + MAX_NEW_SESSIONS * secondsPerNewSession),
  };
}
