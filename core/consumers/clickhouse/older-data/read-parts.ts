/** Lists the data parts that one replica of a ClickHouse table has on its disk. */
import { query } from "../query";
import type { Part } from "./choose-parts";
import { matchTable, type Replica } from "./tables";

export interface HashedPart extends Part {
  /** Equal for parts with identical files. */
  readonly hash: string;
}

/** Reads the parts that hold the table's current rows. */
export function readActiveParts(replica: Replica): Promise<HashedPart[]> {
  return readParts(replica, "active");
}

/** Reads the parts that a merge or a mutation has replaced, and that the server has not deleted yet. */
export function readOutdatedParts(replica: Replica): Promise<HashedPart[]> {
  return readParts(replica, "NOT active");
}

/** Lists the names in the table's directory `detached/`, which holds parts that do not belong to the table at present. */
export async function listDetachedParts(replica: Replica): Promise<Set<string>> {
  const sql = `SELECT name FROM system.detached_parts WHERE ${matchTable(replica)}`;
  return new Set((await query(replica.server, sql)).flat());
}

async function readParts(replica: Replica, condition: "active" | "NOT active"): Promise<HashedPart[]> {
  const columns = "name, partition_id, min_block_number, max_block_number, rows, hash_of_all_files";
  const sql = `SELECT ${columns} FROM system.parts WHERE ${condition} AND ${matchTable(replica)}`;
  return (await query(replica.server, sql)).map(
    ([name = "", partition = "", minBlock, maxBlock, rows, hash = ""]) => ({
      name,
      partition,
      minBlock: Number(minBlock),
      maxBlock: Number(maxBlock),
      rows: Number(rows),
      hash,
    }),
  );
}
