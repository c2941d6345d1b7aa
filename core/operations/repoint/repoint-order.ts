/**
 * Repoints a consumer together with the others that must not wait for it. Their own Pulumi resources then have nothing left to do,
 * so the order does not depend on how Pulumi schedules the resources. `repoint.ts` does the work on each consumer.
 *
 * Two rules give the order:
 * 1. Some consumers go first: those that this consumer is declared to come `after` and, if it can still write, the paused ones.
 * 2. A repointing first _releases_ its consumer, which ends the write pause, and may then restart the consumer's servers one by one.
 *    That can take hours. So the repointing is _suspended_ after the release, while the other paused consumers are repointed.
 *
 * With the paused consumers A and B, a request for A runs as follows:
 *
 *     release A
 *       release B                 (A is suspended)
 *       restart B's servers
 *     restart A's servers
 *
 * The second rule also applies to B's repointing, so the two functions below call each other. That ends, because each level suspends
 * one more consumer, and a suspended consumer is not taken up again.
 */
import type { Consumer } from "../../consumers/drivers";
import { sortForRepointing } from "../../consumers/order";
import type { RepointRequest } from "../../migration/prepare/repoint";
import type { Session } from "../../migration/session/session";
import { listEarlierRepointings } from "../../migration/state/next-repointing";
import { CONSUMER_STATES } from "../../migration/state/state-table";
import { repointConsumer } from "./repoint";
import type { RepointResult } from "./repoint-report";

/**
 * @param suspended the names of the consumers whose repointings continue once this call returns
 * @returns the result for the requested consumer
 */
export async function repointInOrder(
  session: Session,
  request: RepointRequest,
  suspended: readonly string[] = [],
): Promise<RepointResult> {
  const repoint = (consumer: Consumer) => {
    const afterRelease = () => repointPausedConsumers(session, request, [...suspended, consumer.name]);
    return repointConsumer(session, { ...request, consumer }, afterRelease);
  };
  const history = await session.readHistory();
  const earlierConsumers = listEarlierRepointings(
    history,
    request.migration.consumers,
    request.consumer.name,
  );
  for (const consumer of earlierConsumers) await repoint(consumer);
  return repoint(request.consumer);
}

/** Repoints each paused consumer that need not wait for a suspended repointing. */
async function repointPausedConsumers(
  session: Session,
  request: RepointRequest,
  suspended: readonly string[],
): Promise<void> {
  const { consumers } = request.migration;
  for (const consumer of sortForRepointing(consumers)) {
    const isPaused = await mayBePaused(session, consumer);
    const mustWait = listWithPrerequisites(consumer, consumers).some(({ name }) => suspended.includes(name));
    if (isPaused && !mustWait) await repointInOrder(session, { ...request, consumer }, suspended);
  }
}

/** Reads the journal afresh, because the repointing of one consumer may have included others. */
async function mayBePaused(session: Session, { name }: Consumer): Promise<boolean> {
  const history = await session.readHistory();
  return CONSUMER_STATES[history.getConsumerState(name)].writes !== "continue";
}

/** Lists the consumer itself, and all those that it is declared to come `after`, directly or indirectly. */
function listWithPrerequisites(consumer: Consumer, consumers: readonly Consumer[]): Consumer[] {
  return sortForRepointing(consumers, [consumer]);
}
