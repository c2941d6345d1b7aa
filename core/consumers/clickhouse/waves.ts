/** Decides which ClickHouse servers can be repointed at the same time without taking a table out of service. Pure. */
import { groupBy } from "../../engine/group-by";
import type { ServerFacts } from "./server-facts";

/** The names of the servers that stand in for a server while it is repointed. `all` if its tables are unknown. */
export type Peers = readonly string[] | "all";

export interface WaveMember {
  readonly server: ServerFacts;
  readonly peers: Peers;
}

/**
 * Groups the servers into waves, each with at most one replica of every shard. A server whose tables are unknown may share
 * one with any other server, so it gets a wave of its own.
 * @param servers.toRepoint each of these joins the first wave that has none of its peers
 * @param servers.cluster all servers of the consumer
 */
export function groupIntoWaves({
  toRepoint,
  cluster,
}: Record<"toRepoint" | "cluster", readonly ServerFacts[]>): WaveMember[][] {
  const replicaSets = listReplicaSets(cluster);
  const unobserved = cluster.filter(({ tablePaths }) => tablePaths === undefined).map(({ name }) => name);
  const waves: WaveMember[][] = [];
  for (const server of toRepoint) {
    const peers = server.tablePaths ? [...listShardPeers(server.name, replicaSets), ...unobserved] : "all";
    const member: WaveMember = { server, peers };
    const wave = waves.find((members) => !members.some((other) => areInConflict(member, other)));
    if (wave) wave.push(member);
    else waves.push([member]);
  }
  return waves;
}

/** Lists the servers that hold the only replica of a table among `cluster`. */
export function listLastReplicas(cluster: readonly ServerFacts[]): ServerFacts[] {
  const tables = cluster.flatMap((server) =>
    [...new Set(server.tablePaths)].map((path) => ({ server, path })),
  );
  const unshared = groupBy(tables, ({ path }) => path).filter((replicas) => replicas.length === 1);
  return [...new Set(unshared.map(([{ server }]) => server))];
}

function areInConflict(first: WaveMember, second: WaveMember): boolean {
  const reliesOn = ({ peers }: WaveMember, { server }: WaveMember) =>
    peers === "all" || peers.includes(server.name);
  return reliesOn(first, second) || reliesOn(second, first);
}

/** The names of the servers that hold the replicas of a table. */
type ReplicaSet = readonly string[];

/** Lists the distinct replica sets with more than one server. Replicas of a table have the same path in ZooKeeper. */
function listReplicaSets(cluster: readonly ServerFacts[]): ReplicaSet[] {
  const holdersByPath = new Map<string, string[]>();
  for (const { name, tablePaths = [] } of cluster) {
    for (const path of new Set(tablePaths)) holdersByPath.getOrInsert(path, []).push(name);
  }
  const distinct = new Map([...holdersByPath.values()].map((holders) => [holders.join(), holders]));
  return [...distinct.values()].filter((holders) => holders.length > 1);
}

/**
 * Lists the other replicas of a server's shards. A lookup table is often replicated across all shards, which would make
 * every server a peer of every other. So a replica set is ignored if it contains a smaller set of this server: the
 * replicas that stand in for the shard serve that table too.
 */
function listShardPeers(name: string, replicaSets: readonly ReplicaSet[]): string[] {
  const ownSets = replicaSets.filter((holders) => holders.includes(name));
  const shards = ownSets.filter((holders) => !ownSets.some((other) => isProperSubset(other, holders)));
  return [...new Set(shards.flat())].filter((peer) => peer !== name);
}

function isProperSubset(part: ReplicaSet, whole: ReplicaSet): boolean {
  return part.length < whole.length && part.every((name) => whole.includes(name));
}
