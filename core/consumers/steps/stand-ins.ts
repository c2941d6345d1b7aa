/**
 * The two precautions before a rolling change restarts a host of a generic or Kafka consumer. The consumer's other hosts, the
 * *stand-ins*, must serve meanwhile. So the restart waits for those that are up to be healthy, and is refused if too many are down.
 *
 * Both precautions are skipped for a host that has no ZooKeeper connection, for example after an interrupted restart. Such a host
 * serves nothing, so its restart can only help.
 */
import { listHostNames } from "../../arguments/hosts";
import { MigrationError } from "../../engine/errors";
import { advise, SAME_COMMAND } from "../../engine/remedy";
import type { ConsumerStepContext } from "../define-step";
import { createStandInsDownError, isHostDown } from "../down-hosts";
import { observeServiceConnections, type ServiceArgs } from "../service";
import { awaitHealthy, wasSeenHealthy, type HealthCheck, type MissingStandIns } from "./service-health";

/**
 * Waits until the consumer's other hosts are healthy, except those that are down. A rolling change may be resumed days later, so
 * health checks in the journal prove nothing, and only those of the current operation count.
 * @param omittedHosts the hosts that were down at planning time. Nobody has checked who can change the programs of their
 *   commands, so they are left alone even if the planning of another consumer has found them up again
 */
export async function awaitHealthyPeers<Args extends ServiceArgs>(
  context: ConsumerStepContext<Args>,
  health: HealthCheck<Args>,
  omittedHosts: readonly string[],
): Promise<void> {
  const peers = listHostNames(context.consumer.hosts).filter(
    (name) => name !== context.host.name && !omittedHosts.includes(name),
  );
  const unchecked = peers.filter((name) => !wasSeenHealthy(context, name));
  if (unchecked.length === 0) return;
  if (!(await isConnectedToZooKeeper(context))) return;
  await Promise.all(unchecked.map((name) => awaitHealthyPeer(context, health, name)));
}

async function awaitHealthyPeer<Args extends ServiceArgs>(
  context: ConsumerStepContext<Args>,
  health: HealthCheck<Args>,
  name: string,
): Promise<void> {
  const { runtime, to } = context;
  if (await isHostDown(runtime, name)) return;
  await awaitHealthy({ ...context, host: runtime.host(name) }, health, to);
}

/**
 * Refuses a restart that would interrupt the service because other hosts are down, or that could lose writes.
 * @param announcedDownHosts the hosts that were already down at planning time. The preview has warned of the outage that they
 *   cause, so the operator has accepted it
 */
export async function requireStandIns<Args extends ServiceArgs>(
  context: ConsumerStepContext<Args>,
  health: HealthCheck<Args>,
  announcedDownHosts: readonly string[],
): Promise<void> {
  const missing = await health.findMissingStandIns(context);
  if (!missing) return;
  // A stand-in can also crash or fall behind on a host that is up, after its health check has passed.
  const areStandInsBehind = missing.mayLoseWrites && missing.downHosts.length === 0;
  if (areStandInsBehind && (await isConnectedToZooKeeper(context)))
    throw createStandInsBehindError(context.host.name);
  const blockingHosts = selectBlockingHosts(missing, announcedDownHosts);
  if (blockingHosts.length === 0) return;
  if (await isConnectedToZooKeeper(context)) throw createStandInsDownError(context.host, blockingHosts);
}

function createStandInsBehindError(host: string): MigrationError {
  return new MigrationError(
    "stand-ins-behind",
    `${host} was not restarted, because it has the last in-sync replica of a partition, and an unclean leader election could lose acknowledged writes.`,
    {
      advice: advise`Wait until the other replicas are in sync, or repair them. Then run ${SAME_COMMAND} again.`,
    },
  );
}

function selectBlockingHosts(
  { downHosts, mayLoseWrites }: MissingStandIns,
  announcedDownHosts: readonly string[],
): readonly string[] {
  // The operator can accept an outage, but never a loss of writes.
  if (mayLoseWrites) return downHosts;
  return downHosts.filter((name) => !announcedDownHosts.includes(name));
}

async function isConnectedToZooKeeper(context: ConsumerStepContext<ServiceArgs>): Promise<boolean> {
  const { isFrom, isTo } = await observeServiceConnections(context);
  return isFrom || isTo;
}
