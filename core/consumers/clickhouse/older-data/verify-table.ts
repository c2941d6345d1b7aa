/**
 * Verifies a ClickHouse table after its metadata has been rebuilt: every chosen part was attached on some replica, and every
 * replica has received all parts.
 */
import { Refusal } from "../../../engine/errors";
import { groupBy } from "../../../engine/group-by";
import { query, queryValue, quoteSqlString } from "../query";
import { notRebuiltProblem } from "./not-rebuilt";
import { runLongStatement } from "./replica-queries";
import { matchTable, quoteTable, type Replica } from "./tables";

/**
 * Waits until the replica has every part. If no replica can provide a part, ClickHouse replaces it with an empty one
 * and the wait succeeds, so the count of lost parts is checked too.
 */
export async function requireFullyReplicated(replica: Replica): Promise<void> {
  await runLongStatement(replica, `SYSTEM SYNC REPLICA ${quoteTable(replica)} LIGHTWEIGHT`);
  const sql = `SELECT lost_part_count FROM system.replicas WHERE ${matchTable(replica)}`;
  const lost = (await queryValue(replica.server, sql)) ?? "an unknown number of";
  if (lost !== "0") throw new Refusal([notRebuiltProblem(replica, `${lost} parts were lost in replication`)]);
}

/**
 * Row counts and part names cannot prove that every part was attached, because merges and TTLs change them. But each attached part
 * gets a block number from the new metadata. So a partition must have issued at least as many numbers as it has chosen parts. New
 * inserts only issue more.
 * @param parts the names of the parts that were chosen from all replicas
 */
export async function requireAllPartsAttached(replica: Replica, parts: readonly string[]): Promise<void> {
  const issuedByPartition = await countIssuedBlockNumbers(replica);
  for (const names of groupBy(parts, parsePartition)) {
    const partition = parsePartition(names[0]);
    const count = issuedByPartition.get(partition) ?? 0;
    if (count >= names.length) continue;
    const reason = `only ${count} of ${names.length} parts of the partition ${partition} were attached`;
    throw new Refusal([notRebuiltProblem(replica, reason)]);
  }
}

/**
 * ClickHouse issues a block number by creating a sequential znode below `block_numbers/PARTITION`, and deletes that znode later.
 * The parent's `cversion` is created + deleted, and its `numChildren` is created - deleted. Half their sum is the number created.
 */
async function countIssuedBlockNumbers({ server, path }: Replica): Promise<Map<string | undefined, number>> {
  const sql =
    "SELECT name, intDiv(cversion + numChildren, 2) FROM system.zookeeper " +
    `WHERE path = ${quoteSqlString(`${path}/block_numbers`)}`;
  const rows = await query(server, sql);
  return new Map(rows.map(([partition, count]) => [partition, Number(count)]));
}

/** A table in the deprecated syntax names its parts with two dates of the same month, as in `20200103_20200128_1_5_2`. */
const DATED_PART_NAME = /^(?<month>\d{6})\d\d_\k<month>\d\d_\d+_\d+_\d+/;

/** Returns `202001` for the part `202001_1_5_2`. With the deprecated syntax, the partition is the month. */
function parsePartition(partName: string): string {
  const month = DATED_PART_NAME.exec(partName)?.groups?.["month"];
  return month ?? partName.slice(0, partName.indexOf("_"));
}
