/** Small queries about one replica of a ClickHouse table, with which a rebuild finds out what is already done. */
import { query, quoteSqlString } from "../query";
import { matchTable, STATEMENT_TIMEOUT_MS, type Replica } from "./tables";

export async function isTableAttached(replica: Replica): Promise<boolean> {
  const sql = `SELECT 1 FROM system.replicas WHERE ${matchTable(replica)}`;
  return (await query(replica.server, sql)).length > 0;
}

export async function isWritable(replica: Replica): Promise<boolean> {
  const sql = `SELECT 1 FROM system.replicas WHERE NOT is_readonly AND ${matchTable(replica)}`;
  return (await query(replica.server, sql)).length > 0;
}

/** Whether ZooKeeper knows this replica. */
export async function hasZnodes(replica: Replica): Promise<boolean> {
  const { replica: replicaName } = replica;
  return (await listReplicaZnodes(replica)).includes(replicaName);
}

/** Lists the names of all replicas that ZooKeeper knows for this table. */
export async function listReplicaZnodes({ server, path }: Replica): Promise<string[]> {
  const sql = `SELECT name FROM system.zookeeper WHERE path = ${quoteSqlString(`${path}/replicas`)}`;
  return (await query(server, sql)).flat();
}

/** Runs a statement that loads or moves the table's parts. */
export function runLongStatement({ server }: Replica, sql: string): Promise<unknown> {
  return query(server, sql, STATEMENT_TIMEOUT_MS);
}
