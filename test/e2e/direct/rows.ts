/** Rows in the lab's ClickHouse. Each writer numbers its own rows. */
import { randomUUID } from "node:crypto";
import { query, untilWritable } from "../../lab/clickhouse";
import type { HostSpec } from "../../lab/layout";
import { until } from "../../lab/wait";

/** Inserts on the first replica. */
export const insertRow = ([first]: readonly HostSpec[], writer: string, id: number) =>
  query(first!, `INSERT INTO lab.audit (writer, id, payload) VALUES ('${writer}', ${id}, '')`);

/**
 * Expects that every replica works and has all rows of that writer.
 *
 * After a restart, a replica may find its earlier session still alive in ZooKeeper. Then it begins to replicate up to
 * 20 s later (ClickHouse's ReplicatedMergeTreeRestartingThread). Until then, 18.16 calls its tables writable, and finds
 * nothing to synchronize. So we wait for the rows themselves.
 */
export async function expectRowsOf(
  clickhouse: readonly HostSpec[],
  writer: string,
  count: number,
): Promise<void> {
  await untilWritable(clickhouse);
  for (const host of clickhouse) {
    await query(host, "SYSTEM SYNC REPLICA lab.audit");
    await until(`${host.name}: ${count} rows of "${writer}"`, async () => {
      const found = await query(host, `SELECT count() FROM lab.audit WHERE writer = '${writer}'`);
      return found === `${count}` ? undefined : `it has ${found}`;
    });
  }
}

/** Expects that a new row on each replica reaches all of them. Then none relies on its earlier session any more. */
export async function expectReplication(clickhouse: readonly HostSpec[]): Promise<void> {
  const writer = randomUUID();
  await untilWritable(clickhouse);
  for (const [id, host] of clickhouse.entries()) await insertRow([host], writer, id);
  await expectRowsOf(clickhouse, writer, clickhouse.length);
}
