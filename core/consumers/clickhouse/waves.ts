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
  const replicaSets = indexReplicaSets(cluster);
  const unobserved = cluster.filter(({ tablePaths }) => tablePaths === undefined).map(({ name }) => name);
  const waves: WaveMember[][] = [];
  const openWaves: OpenWave[] = [];
  for (const server of toRepoint) {
    if (!server.tablePaths) {
      waves.push([{ server, peers: "all" }]);
      continue;
    }
    const { name } = server;
    const peers = [...listShardPeers(name, replicaSets.get(name) ?? []), ...unobserved];
    let wave = openWaves.find(
      ({ names, standIns }) => !standIns.has(name) && !peers.some((peer) => names.has(peer)),
    );
    if (!wave) {
      wave = { members: [], names: new Set(), standIns: new Set() };
      openWaves.push(wave);
      waves.push(wave.members);
    }
    wave.members.push({ server, peers });
    wave.names.add(name);
    for (const peer of peers) wave.standIns.add(peer);
  }
  return waves;
}

/** A wave that further servers may join. */
interface OpenWave {
  readonly members: WaveMember[];
  readonly names: Set<string>;
  /** The peers of all members. */
  readonly standIns: Set<string>;
}

/** Lists the servers that hold the only replica of a table among `cluster`. */
export function listLastReplicas(cluster: readonly ServerFacts[]): ServerFacts[] {
  const tables = cluster.flatMap((server) =>
    [...new Set(server.tablePaths)].map((path) => ({ server, path })),
  );
  const unshared = groupBy(tables, ({ path }) => path).filter((replicas) => replicas.length === 1);
  return [...new Set(unshared.map(([{ server }]) => server))];
}

/** The names of the servers that hold the replicas of a table. */
type ReplicaSet = readonly string[];

/** Lists each server's distinct replica sets with more than one server. Replicas of a table have the same path in ZooKeeper. */
function indexReplicaSets(cluster: readonly ServerFacts[]): Map<string, ReplicaSet[]> {
  const holdersByPath = new Map<string, string[]>();
  for (const { name, tablePaths = [] } of cluster) {
    for (const path of new Set(tablePaths)) holdersByPath.getOrInsert(path, []).push(name);
  }
  const distinct = new Map([...holdersByPath.values()].map((holders) => [holders.join(), holders]));
  const setsByName = new Map<string, ReplicaSet[]>();
  for (const holders of distinct.values().filter(({ length }) => length > 1)) {
    for (const name of holders) setsByName.getOrInsert(name, []).push(holders);
  }
  return setsByName;
}

/**
 * Lists the other replicas of a server's shards. A lookup table is often replicated across all shards, which would make
 * every server a peer of every other. So a replica set is ignored if it contains a smaller set of this server: the
 * replicas that stand in for the shard serve that table too.
 */
function listShardPeers(name: string, ownSets: readonly ReplicaSet[]): string[] {
  const shards = ownSets.filter((holders) => !ownSets.some((other) => isProperSubset(other, holders)));
  return [...new Set(shards.flat())].filter((peer) => peer !== name);
}

function isProperSubset(part: ReplicaSet, whole: ReplicaSet): boolean {
  return part.length < whole.length && part.every((name) => whole.includes(name));
}
