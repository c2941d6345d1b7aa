/**
 * What ClickHouse stores in ZooKeeper besides replicated tables: a Replicated database, the ON CLUSTER queue, a KeeperMap
 * table and users.
 */
import { queryClickHouse } from "../../lab/clickhouse";
import { CLICKHOUSE_HTTP_PORT, type HostSpec } from "../../lab/layout";
import { pollUntil } from "../../lab/wait";

export async function createFeatureTables(replicas: readonly HostSpec[]): Promise<void> {
  for (const sql of [
    "CREATE TABLE lab.map (n UInt32, text String) ENGINE = KeeperMap('/map') PRIMARY KEY n",
    "CREATE DATABASE shared ENGINE = Replicated('/clickhouse/databases/shared', '{shard}', '{replica}')",
  ])
    for (const host of replicas) await queryClickHouse(host, sql);
  await queryClickHouse(
    replicas[0]!,
    "CREATE TABLE shared.rows (n UInt32) ENGINE = ReplicatedMergeTree ORDER BY n",
  );
}

/**
 * Writes to every feature on one replica, and expects all writes so far on the other.
 * @param n counts the calls, from 1
 */
export async function expectEveryFeatureReplicates(replicas: readonly HostSpec[], n: number): Promise<void> {
  const [writer, reader] = [replicas[n % 2]!, replicas[(n + 1) % 2]!];
  for (const sql of [
    `INSERT INTO lab.map VALUES (${n}, 'text')`,
    `INSERT INTO shared.rows VALUES (${n})`,
    `CREATE TABLE shared.made${n} (n UInt32) ENGINE = ReplicatedMergeTree ORDER BY n`,
    `CREATE TABLE lab.made${n} ON CLUSTER lab_cluster (n UInt32) ENGINE = Memory`,
    `CREATE USER user${n} IDENTIFIED BY 'password${n}'`,
  ])
    await queryClickHouse(writer, sql);

  const counts = {
    "lab.map": n,
    "shared.rows": n,
    "system.tables WHERE database = 'shared' AND name LIKE 'made%'": n,
    "system.tables WHERE database = 'lab' AND name LIKE 'made%'": n,
    "system.users WHERE storage = 'replicated'": n,
  };
  for (const [what, count] of Object.entries(counts)) {
    await pollUntil(`${reader.name}: ${count} rows in ${what}`, async () => {
      const found = await queryClickHouse(reader, `SELECT count() FROM ${what}`);
      return found === String(count) ? undefined : `it has ${found}`;
    });
  }
  expect([await logInAsNumberedUser(reader, 1), await logInAsNumberedUser(reader, n)]).toEqual([
    "user1",
    `user${n}`,
  ]);
}

async function logInAsNumberedUser({ address }: HostSpec, n: number): Promise<string> {
  const headers = { "X-ClickHouse-User": `user${n}`, "X-ClickHouse-Key": `password${n}` };
  const response = await fetch(`http://${address}:${CLICKHOUSE_HTTP_PORT}/`, {
    method: "POST",
    headers,
    body: "SELECT currentUser()",
  });
  return (await response.text()).trim();
}
