/**
 * Works on many ClickHouse tables concurrently without overloading a server, which may have thousands of tables but by
 * default accepts only 100 queries at once.
 */
import { gatherOrRefuse } from "../../../engine/errors";
import { groupBy } from "../../../engine/group-by";
import type { TableReplicas } from "./tables";

const DEFAULT_BATCH_SIZE = 8;

/**
 * Acts on the tables of each shard in batches. All shards proceed at once, because the limit on queries applies to each
 * server. Tables count as one shard if their first replicas are on the same server.
 */
export async function mapTablesByShard<Result>(
  tables: readonly TableReplicas[],
  act: (table: TableReplicas) => Promise<Result>,
): Promise<Result[]> {
  const shards = groupBy(tables, ([firstReplica]) => firstReplica.server);
  const resultsByShard = await gatherOrRefuse(shards.map((shard) => mapInBatches(shard, act)));
  return resultsByShard.flat();
}

/** Acts on the items of a batch concurrently, and begins the next batch when all of them have succeeded. */
export async function mapInBatches<Item, Result>(
  items: readonly Item[],
  act: (item: Item) => Promise<Result>,
  batchSize = DEFAULT_BATCH_SIZE,
): Promise<Result[]> {
  const results: Result[] = [];
  for (let start = 0; start < items.length; start += batchSize) {
    const batch = items.slice(start, start + batchSize);
    results.push(...(await gatherOrRefuse(batch.map(act))));
  }
  return results;
}
