/**
 * Detects a rebuild that would change which row of a key is the newest. An attached part gets a new block number, so
 * it counts as newer than every part that was attached before it.
 */
import { query, quoteSqlString } from "../query";
import { quoteTable, STATEMENT_TIMEOUT_MS, type Replica } from "./tables";

export interface OrderedPart {
  readonly name: string;
  readonly partition: string;
  readonly minBlock: number;
  /** Equal for parts with identical files. */
  readonly hash: string;
  readonly replica: Replica;
}

/** Keeps a list of key hashes below ClickHouse's default `max_query_size`. */
const MAX_COMPARED_KEYS = 10_000;

/**
 * @param parts in the order in which the rebuild attaches them
 * @returns the name of a part that may supersede newer rows, or undefined if there is none
 */
export async function findSupersedingPart(parts: readonly OrderedPart[]): Promise<string | undefined> {
  const sortingKey = parts[0] && (await readKeyIfOrderMatters(parts[0].replica));
  if (sortingKey === undefined) return undefined;
  for (const [index, part] of parts.entries()) {
    const overtaken = parts
      .slice(0, index)
      .filter(
        ({ partition, minBlock, hash }) =>
          partition === part.partition && minBlock > part.minBlock && hash !== part.hash,
      );
    if (overtaken.length > 0 && (await mayShareKey(sortingKey, part, overtaken))) return part.name;
  }
  return undefined;
}

/** A ReplacingMergeTree whose third argument is a version column decides by that column instead. */
async function readKeyIfOrderMatters({ server, database, table }: Replica): Promise<string | undefined> {
  const [[engine = "", sortingKey = ""] = []] = await query(
    server,
    "SELECT engine_full, sorting_key FROM system.tables " +
      `WHERE database = ${quoteSqlString(database)} AND name = ${quoteSqlString(table)}`,
  );
  const isUnversioned = /^ReplicatedReplacingMergeTree\('[^']*', '[^']*'\)/.test(engine);
  return isUnversioned || /^Replicated(Collapsing|Coalescing)MergeTree/.test(engine) ? sortingKey : undefined;
}

async function mayShareKey(
  sortingKey: string,
  part: OrderedPart,
  others: readonly OrderedPart[],
): Promise<boolean> {
  const keyHash = `sipHash64(toString(tuple(${sortingKey || "0"})))`;
  const selectKeys = ({ name, replica }: OrderedPart, rest: string) =>
    query(
      replica.server,
      `SELECT DISTINCT ${keyHash} FROM ${quoteTable(replica)} WHERE _part = ${quoteSqlString(name)} ${rest}`,
      STATEMENT_TIMEOUT_MS,
    );
  const keys = (await selectKeys(part, `LIMIT ${MAX_COMPARED_KEYS + 1}`)).flat();
  if (keys.length > MAX_COMPARED_KEYS) return true;
  if (keys.length === 0) return false;
  for (const other of others)
    if ((await selectKeys(other, `AND ${keyHash} IN (${keys.join(",")}) LIMIT 1`)).length > 0) return true;
  return false;
}
