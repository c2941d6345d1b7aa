/**
 * Detects a rebuild of a ClickHouse table that would change which row of a key is the newest. Engines such as
 * ReplacingMergeTree decide that by block number. An attached part gets a new block number, so it counts as newer than every
 * part that was attached before it. `plan-shares.ts` then leaves the table to the operator.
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
  const [firstPart] = parts;
  if (!firstPart) return undefined;
  const sortingKey = await readKeyIfOrderMatters(firstPart.replica);
  if (sortingKey === undefined) return undefined;

  const attachedEarlier: OrderedPart[] = [];
  for (const part of parts) {
    const newerParts = attachedEarlier.filter(
      ({ partition, minBlock, hash }) =>
        partition === part.partition && minBlock > part.minBlock && hash !== part.hash,
    );
    if (newerParts.length > 0 && (await mayShareKey(sortingKey, part, newerParts))) return part.name;
    attachedEarlier.push(part);
  }
  return undefined;
}

/** Returns the table's sorting key, or undefined if its engine does not depend on the order of the parts. */
async function readKeyIfOrderMatters({ server, database, table }: Replica): Promise<string | undefined> {
  const [row = []] = await query(
    server,
    "SELECT engine_full, sorting_key FROM system.tables " +
      `WHERE database = ${quoteSqlString(database)} AND name = ${quoteSqlString(table)}`,
  );
  const [engine = "", sortingKey = ""] = row;
  // Only the arguments ('path', 'replica'). A third would be a version column, which decides instead of the order.
  const isUnversioned = /^ReplicatedReplacingMergeTree\('[^']*', '[^']*'\)/.test(engine);
  const dependsOnOrder = isUnversioned || /^Replicated(Collapsing|Coalescing)MergeTree/.test(engine);
  return dependsOnOrder ? sortingKey : undefined;
}

/** Whether one of `newerParts` has a key that `part` has too. True if there are too many keys to compare. */
async function mayShareKey(
  sortingKey: string,
  part: OrderedPart,
  newerParts: readonly OrderedPart[],
): Promise<boolean> {
  const keyHash = `sipHash64(toString(tuple(${sortingKey || "0"})))`;
  const selectKeys = ({ name, replica }: OrderedPart, clauses: string) =>
    query(
      replica.server,
      `SELECT DISTINCT ${keyHash} FROM ${quoteTable(replica)} WHERE _part = ${quoteSqlString(name)} ${clauses}`,
      STATEMENT_TIMEOUT_MS,
    );
  const keys = (await selectKeys(part, `LIMIT ${MAX_COMPARED_KEYS + 1}`)).flat();
  if (keys.length > MAX_COMPARED_KEYS) return true;
  if (keys.length === 0) return false;
  for (const newerPart of newerParts)
    if ((await selectKeys(newerPart, `AND ${keyHash} IN (${keys.join(",")}) LIMIT 1`)).length > 0)
      return true;
  return false;
}
