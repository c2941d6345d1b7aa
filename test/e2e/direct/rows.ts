/** Inserts and checks rows in the lab's ClickHouse. Each writer numbers its own rows. */
import { randomUUID } from "node:crypto";
import { queryClickHouse, waitForWritableTables } from "../../lab/clickhouse";
import type { HostSpec } from "../../lab/layout";
import { pollUntil } from "../../lab/wait";

/** Inserts a row on the first of the given replicas. */
export const insertClickHouseRow = ([first]: readonly HostSpec[], writer: string, id: number) =>
  queryClickHouse(first!, `INSERT INTO lab.audit (writer, id, payload) VALUES ('${writer}', ${id}, '')`);

/**
 * Expects that every replica is writable and has all rows of `writer`.
 *
 * After a restart, a replica may find its previous session still alive in ZooKeeper, and then starts replicating up to
 * 20 s late (see ClickHouse's ReplicatedMergeTreeRestartingThread). Meanwhile 18.16 reports its tables as writable and
 * synchronized, so this function polls for the rows themselves.
 */
export async function expectWriterRowsOnAllReplicas(
  clickhouse: readonly HostSpec[],
  writer: string,
  count: number,
): Promise<void> {
  await waitForWritableTables(clickhouse);
  for (const host of clickhouse) {
    await queryClickHouse(host, "SYSTEM SYNC REPLICA lab.audit");
    await pollUntil(`${host.name}: ${count} rows of "${writer}"`, async () => {
      const found = await queryClickHouse(host, `SELECT count() FROM lab.audit WHERE writer = '${writer}'`);
      return found === `${count}` ? undefined : `it has ${found}`;
    });
  }
}

/**
 * Expects that a row inserted on each replica reaches all others, which shows that every replica has a live session.
 */
export async function expectClickHouseReplicates(clickhouse: readonly HostSpec[]): Promise<void> {
  const writer = randomUUID();
  await waitForWritableTables(clickhouse);
  for (const [id, host] of clickhouse.entries()) await insertClickHouseRow([host], writer, id);
  await expectWriterRowsOnAllReplicas(clickhouse, writer, clickhouse.length);
}
