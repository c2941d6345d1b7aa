/**
 * Judges the state that `cluster.ts` has read: whether a Kafka cluster is healthy, and what a broker's restart would do to it. Pure.
 */
import type { Broker } from "./broker";
import type { Cluster, Partition } from "./cluster";

/**
 * What a broker's restart does to a partition, from the worst to the mildest:
 *
 * - `unclean election`: a partition is offline. If a stale replica returns meanwhile, it leads, and the newer writes are truncated.
 * - `offline`: a partition has no leader until the broker is back.
 * - `below minimum`: a partition refuses writes with `acks=all`.
 */
const RESTART_EFFECTS = ["unclean election", "offline", "below minimum"] as const;
export type RestartEffect = (typeof RESTART_EFFECTS)[number];

/** @returns the worst effect on any under-replicated partition, or undefined if all can do without this broker */
export function predictRestartEffect(broker: Broker, cluster: Cluster): RestartEffect | undefined {
  const affected = listAffectedTopics(broker, listUnderReplicated(cluster));
  return RESTART_EFFECTS.find((effect) => affected.has(effect));
}

/** Lists the topics that a broker's restart affects. A partition with one replica is offline even after a controlled shutdown. */
export function listAffectedTopics(
  broker: Broker,
  partitions: readonly Partition[],
): Map<RestartEffect, Set<string>> {
  const topicsByEffect = new Map<RestartEffect, Set<string>>();
  for (const partition of partitions.filter(({ inSync }) => inSync.includes(broker.id))) {
    const effect = predictPartitionEffect(broker, partition);
    if (effect) topicsByEffect.getOrInsert(effect, new Set()).add(partition.topic);
  }
  return topicsByEffect;
}

function listUnderReplicated({ partitions }: Cluster): Partition[] {
  return partitions.filter(({ lagging }) => lagging.length > 0);
}

/** A topic's settings override the broker's. If neither has one, Kafka's own default since 0.11 applies. */
function predictPartitionEffect(broker: Broker, partition: Partition): RestartEffect | undefined {
  const { inSync, lagging, durability } = partition;
  const minimum = durability.minInSyncReplicas ?? broker.durability.minInSyncReplicas ?? 1;
  const remaining = inSync.length - 1;
  if (remaining > 0) return remaining < minimum ? "below minimum" : undefined;
  return lagging.length > 0 && allowsUncleanElection(broker, partition) ? "unclean election" : "offline";
}

function allowsUncleanElection(broker: Broker, { durability }: Partition): boolean {
  return durability.allowsUncleanElection ?? broker.durability.allowsUncleanElection ?? false;
}

/** Whether a stale replica could lead, and truncate the newer writes, if it returned while all these brokers are stopped. */
export function mayElectStaleReplica(brokers: readonly Broker[], cluster: Cluster): boolean {
  return listUnderReplicated(cluster).some((partition) =>
    brokers.some((broker) => allowsUncleanElection(broker, partition)),
  );
}

/** Lists the ids of the brokers that have replicas, and are not registered. */
export function listAbsentBrokers({ brokers, partitions }: Cluster): string[] {
  return [...new Set(partitions.flatMap(({ lagging }) => lagging))].filter((id) => !brokers.includes(id));
}

/**
 * Returns the reason why the next broker must not be stopped yet, or undefined if this broker is registered and every
 * replica is in sync.
 * @param downHostCount how many of the consumer's hosts are down. The id of a broker on such a host cannot be read, so
 * up to that many unregistered brokers are assumed to be those, and their replicas may lag. @default 0
 */
export function explainUnhealthy(
  { id }: Pick<Broker, "id">,
  cluster: Cluster,
  downHostCount = 0,
): string | undefined {
  const { brokers, controller } = cluster;
  if (!brokers.includes(id)) return `no broker ${id} among those that are registered`;
  if (controller === undefined) return "no controller";
  const absent = listAbsentBrokers(cluster);
  const excused = absent.length <= downHostCount ? absent : [];
  const underReplicated = cluster.partitions.filter(({ lagging }) =>
    lagging.some((broker) => !excused.includes(broker)),
  );
  const [first] = underReplicated;
  if (!first) return undefined;
  return `${underReplicated.length} under-replicated partitions, for example ${first.name}`;
}
