/**
 * Finds replicas on hosts that the user has not declared. Such a replica would stay on the old ensemble, and be split from the
 * other replicas of its table.
 *
 * Each declared server reports how many replicas each of its tables has in all. If the declared hosts do not account for
 * that number, the names and hosts of the remaining replicas are read from ZooKeeper. Only the first such table is reported,
 * because the other tables usually have the same undeclared replicas.
 */
import { ask, assumeIfUnknown } from "../../engine/ask";
import { groupBy } from "../../engine/group-by";
import type { ReplicaFacts } from "./health";
import { query, queryValue, quoteSqlString, type ClickHouseServer } from "./query";

export type UndeclaredReplica =
  /** `host` is the host name that the replica has registered in ZooKeeper, or `unknown`. */
  | { readonly kind: "named"; readonly table: string; readonly replica: string; readonly host: string }
  /** Replicas whose names cannot be read. */
  | { readonly kind: "counted"; readonly table: string; readonly count: number };

export interface RespondingServer {
  readonly server: ClickHouseServer;
  /** One entry for each of the server's replicated tables. */
  readonly replicas: readonly ReplicaFacts[];
}

/** @param servers all declared servers */
export async function findUndeclaredReplicas(
  servers: readonly RespondingServer[],
): Promise<UndeclaredReplica[]> {
  const allReplicas = servers.flatMap(({ replicas }) => replicas);
  for (const { server, replicas } of servers) {
    for (const replica of replicas) {
      // A table with inactive replicas is skipped, because the health check reports it.
      if (replica.active !== replica.total) continue;
      // The replicas of a table have the same path in ZooKeeper.
      const declaredNames = allReplicas.filter(({ path }) => path === replica.path).map(({ name }) => name);
      if (replica.total > new Set(declaredNames).size)
        return identifyReplicas(server, replica, declaredNames);
    }
  }
  return [];
}

async function identifyReplicas(
  server: ClickHouseServer,
  replica: ReplicaFacts,
  declaredNames: readonly string[],
): Promise<UndeclaredReplica[]> {
  const answer = await ask(readUndeclaredReplicas(server, replica, declaredNames));
  const named = assumeIfUnknown(answer, []);
  if (named.length > 0) return named;
  // The query has failed, or has found nothing because `system.zookeeper` does not show an auxiliary ensemble.
  return [{ kind: "counted", table: replica.table, count: replica.total - declaredNames.length }];
}

async function readUndeclaredReplicas(
  server: ClickHouseServer,
  { table, path }: ReplicaFacts,
  declaredNames: readonly string[],
): Promise<UndeclaredReplica[]> {
  const sql = `SELECT name FROM system.zookeeper WHERE path = ${quoteSqlString(`${path}/replicas`)}`;
  const allNames = (await query(server, sql)).flat();
  const undeclaredNames = allNames.filter((name) => !declaredNames.includes(name));
  return Promise.all(
    undeclaredNames.map(async (replica): Promise<UndeclaredReplica> => {
      const host = await readReplicaHost(server, `${path}/replicas/${replica}`);
      return { kind: "named", table, replica, host };
    }),
  );
}

/** Reads a replica's host name from its znode `host`, which has a line such as `host: ck3`. */
async function readReplicaHost(server: ClickHouseServer, path: string): Promise<string> {
  const sql = `SELECT value FROM system.zookeeper WHERE path = ${quoteSqlString(path)} AND name = 'host'`;
  const value = (await queryValue(server, sql)) ?? "";
  return /^host: (.*)$/m.exec(value)?.[1] ?? "unknown";
}

/**
 * Replaces {@link findUndeclaredReplicas} while declared hosts are down. Such a host cannot tell the names of its replicas, so
 * we count instead. A host has at most one replica of a table, in one of the table's shards. For example, if a table has two
 * shards of two replicas, two hosts answer and one is down, then one of the four replicas is undeclared.
 * @param servers the declared servers that are up
 */
export function countUnexplainedReplicas(
  servers: readonly RespondingServer[],
  downHostCount: number,
): UndeclaredReplica[] {
  const allReplicas = servers.flatMap(({ replicas }) => replicas);
  for (const answeringReplicas of groupBy(allReplicas, ({ table }) => table)) {
    const count = countReplicasInAllShards(answeringReplicas) - answeringReplicas.length - downHostCount;
    if (count > 0) return [{ kind: "counted", table: answeringReplicas[0].table, count }];
  }
  return [];
}

/** Each shard of a table has its own path, and every replica reports the total of its own shard. */
function countReplicasInAllShards(replicasOfTable: readonly ReplicaFacts[]): number {
  const shards = groupBy(replicasOfTable, ({ path }) => path);
  return shards.reduce((sum, [firstReplica]) => sum + firstReplica.total, 0);
}
