/**
 * Repoints a consumer together with the others that must not wait for it. Their own Pulumi resources then have nothing left to do,
 * so the order does not depend on how Pulumi schedules the resources. `repoint.ts` does the work on each consumer.
 *
 * A repointing first _releases_ its consumer, which ends the write pause. It may then restart the consumer's servers one by one, which
 * can take hours. No other consumer should stay paused for that long. Three rules give the order:
 *
 * 1. The consumers that the requested one is declared to come `after` go first.
 * 2. If the requested consumer can still write, all paused consumers go first too.
 * 3. After its release, a repointing is _suspended_ while the consumers that are still paused are repointed. Those that come
 *    `after` it have their turn once it is repointed, before it checks its jobs, which can take minutes.
 *
 * With the paused consumers A and B, a request for A runs as follows:
 *
 *     release A
 *       release B                 (A is suspended)
 *       restart B's servers
 *     restart A's servers
 *
 * The rules also apply to B's repointing, so the functions below are recursive. That ends, because each level suspends one more
 * consumer, and a suspended consumer is skipped.
 */
import type { Consumer } from "../../consumers/drivers";
import { sortForRepointing } from "../../consumers/order";
import type { RepointRequest } from "../../migration/prepare/repoint";
import type { Session } from "../../migration/session/session";
import { listEarlierRepointings } from "../../migration/state/next-repointing";
import { CONSUMER_STATES } from "../../migration/state/state-table";
import { repointConsumer } from "./repoint";
import type { RepointResult } from "./repoint-report";

/** One level of the recursion. */
interface Level {
  readonly session: Session;
  /** The part of a request that is the same for every consumer: the migration, and the side to repoint to. */
  readonly goal: Omit<RepointRequest, "consumer">;
  /** The names of the consumers whose repointings are suspended on the levels above. */
  readonly suspended: readonly string[];
  /** The names of the consumers whose repointings on the levels above have only their checks left. Nobody waits for those. */
  readonly repointed: readonly string[];
}

/** @returns the result for the requested consumer */
export function repointInOrder(
  session: Session,
  { consumer, ...goal }: RepointRequest,
): Promise<RepointResult> {
  return repointAfterEarlierConsumers({ session, goal, suspended: [], repointed: [] }, consumer);
}

/** Rules 1 and 2, which `listEarlierRepointings` applies. */
async function repointAfterEarlierConsumers(level: Level, consumer: Consumer): Promise<RepointResult> {
  const history = await level.session.readHistory();
  const earlierConsumers = listEarlierRepointings(history, level.goal.migration.consumers, consumer.name);
  for (const earlier of earlierConsumers) {
    if (!level.repointed.includes(earlier.name)) await repointAndSuspendAfterRelease(level, earlier);
  }
  return repointAndSuspendAfterRelease(level, consumer);
}

/** Rule 3. */
function repointAndSuspendAfterRelease(level: Level, consumer: Consumer): Promise<RepointResult> {
  const hooks = {
    afterRelease: () => repointPausedConsumers({ ...level, suspended: [...level.suspended, consumer.name] }),
    beforeCleanUp: () => repointPausedConsumers({ ...level, repointed: [...level.repointed, consumer.name] }),
  };
  return repointConsumer(level.session, { ...level.goal, consumer }, hooks);
}

async function repointPausedConsumers(level: Level): Promise<void> {
  for (const consumer of sortForRepointing(level.goal.migration.consumers)) {
    if (level.repointed.includes(consumer.name)) continue;
    const isPaused = await mayBePaused(level.session, consumer);
    const mustWait = isSuspended(level, consumer) || comesAfterSuspended(level, consumer);
    if (isPaused && !mustWait) await repointAfterEarlierConsumers(level, consumer);
  }
}

/** Reads the journal afresh, because the repointing of one consumer may have included others. */
async function mayBePaused(session: Session, { name }: Consumer): Promise<boolean> {
  const history = await session.readHistory();
  return CONSUMER_STATES[history.getConsumerState(name)].writes !== "continue";
}

function isSuspended({ suspended }: Level, { name }: Consumer): boolean {
  return suspended.includes(name);
}

/** Whether the consumer is declared to come `after` a suspended one, directly or indirectly. */
function comesAfterSuspended(level: Level, consumer: Consumer): boolean {
  const withPrerequisites = sortForRepointing(level.goal.migration.consumers, [consumer]);
  return withPrerequisites.some((other) => other !== consumer && isSuspended(level, other));
}
