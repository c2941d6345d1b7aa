/**
 * Chooses the parts from which a table is rebuilt.
 *
 * SYSTEM RESTORE REPLICA keeps the parts of the first replica, and detaches those of the others. But each replica may have
 * acknowledged inserts that the others had not fetched when ZooKeeper stopped, so those parts are attached afterwards.
 * So are the first replica's parts that equal an earlier one, which the restore leaves detached as duplicates.
 * A part's name has the range of block numbers that it holds, which all replicas of a table share.
 */
import { defineProblem, formatTruncatedList, type Problem } from "../../../engine/errors";
import { groupBy } from "../../../engine/group-by";
import { query, quoteSqlString } from "../query";
import { canReattachDuplicates, readVersion } from "../version";
import { findSupersedingPart } from "./part-order";
import {
  formatTable,
  matchTable,
  quoteTable,
  STATEMENT_TIMEOUT_MS,
  type Replica,
  type Share,
} from "./tables";

export interface Part {
  readonly name: string;
  readonly partition: string;
  readonly minBlock: number;
  readonly maxBlock: number;
  readonly rows: number;
}

interface HashedPart extends Part {
  /** Equal for parts with identical files. */
  readonly hash: string;
}

export function groupReplicasByTable(replicas: readonly Replica[]): [Replica, ...Replica[]][] {
  return groupBy(replicas, ({ root, path }) => `${root}${path}`);
}

/**
 * Divides the rebuild of one table among its replicas.
 * @returns a share for each, or the reason why the table must be rebuilt by hand
 */
export async function planShares(
  replicas: readonly [Replica, ...Replica[]],
): Promise<{ readonly shares?: readonly Share[]; readonly obstacle?: string }> {
  const active = await Promise.all(replicas.map((replica) => readParts(replica, "active")));
  const keepsRows = (await Promise.all(replicas.map(mergesKeepRows))).every(Boolean);
  const chosen = chooseParts(active, keepsRows);
  if (!chosen) return { obstacle: "each replica has rows that the others lack" };
  const contributions = replicas.map((replica, index) => ({
    replica,
    isFirst: index === chosen.first,
    parts: (chosen.parts[index] ?? []).toSorted((a, b) => a.minBlock - b.minBlock),
  }));
  const obstacle = await findAttachObstacle(contributions);
  if (obstacle !== undefined) return { obstacle };
  const toShare = async ({ replica, isFirst, parts }: Contribution): Promise<Share> => {
    // Outdated parts load in the background after an ATTACH. One that is not listed would pass for the part that has
    // replaced it (`selectUnattached`), and its rows would be attached a second time.
    await query(replica.server, `SYSTEM WAIT LOADING PARTS ${quoteTable(replica)}`, STATEMENT_TIMEOUT_MS);
    const detached = await listDetachedParts(replica);
    const outdated = (await readParts(replica, "NOT active")).filter(({ name }) => !detached.has(name));
    return {
      isFirst,
      parts: parts.map(({ name }) => name),
      rows: countRows(parts),
      outdated: outdated.map(({ name }) => name),
      unrelated: [...detached],
    };
  };
  return { shares: await Promise.all(contributions.map(toShare)) };
}

interface Contribution {
  readonly replica: Replica;
  readonly isFirst: boolean;
  readonly parts: readonly HashedPart[];
}

async function findAttachObstacle(contributions: readonly Contribution[]): Promise<string | undefined> {
  const listParts = (ofFirst: boolean) =>
    contributions.flatMap(({ replica, isFirst, parts }) =>
      isFirst === ofFirst ? parts.map((part) => ({ ...part, replica })) : [],
    );
  const first = listParts(true);
  const restored = new Set(
    groupBy(first, ({ partition, hash }) => `${partition} ${hash}`).map(([part]) => part),
  );
  const duplicates = first.filter((part) => !restored.has(part));
  if (duplicates[0] && !canReattachDuplicates(await readVersion(duplicates[0].replica.server)))
    return "some parts are identical, which needs ClickHouse 24.8";
  const part = await findSupersedingPart([...restored, ...duplicates, ...listParts(false)]);
  return part && `the part ${part} would be attached after newer ones, and might supersede their rows`;
}

export async function listDetachedParts(replica: Replica): Promise<Set<string>> {
  const sql = `SELECT name FROM system.detached_parts WHERE ${matchTable(replica)}`;
  return new Set((await query(replica.server, sql)).flat());
}

/**
 * Lists the directories in `detached/` that hold a part of the share, oldest first. Pure.
 *
 * ClickHouse resets the level and the mutation in the name of a part that it has skipped as a duplicate, and puts a
 * prefix such as `broken_` or `attaching_` before the name of a part that it could not attach.
 */
export function selectUnattached(
  { parts, outdated, unrelated }: Share,
  detached: ReadonlySet<string>,
): string[] {
  const foreign = new Set([...outdated, ...unrelated]);
  const byBlocks = new Map<string, string>();
  for (const name of [...detached].filter((entry) => !foreign.has(entry))) {
    byBlocks.set(stripLevel(name.replace(/^[a-z-]+_/, "")), name);
    byBlocks.set(stripLevel(name), name);
  }
  return parts.flatMap((name) => (detached.has(name) ? name : (byBlocks.get(stripLevel(name)) ?? [])));
}

/** Reduces `PARTITION_MIN_MAX_LEVEL[_MUTATION]` to `PARTITION_MIN_MAX`. */
function stripLevel(name: string): string {
  return name.split("_").slice(0, 3).join("_");
}

/** Lists the parts of the share that the replica has neither as active nor as detached parts. */
export async function listMissingParts(replica: Replica, { parts }: Share): Promise<string[]> {
  const active = new Set((await readParts(replica, "active")).map(({ name }) => name));
  const detached = await listDetachedParts(replica);
  return parts.filter((name) => !active.has(name) && !detached.has(name));
}

/**
 * The restore moves each part to `detached/` and attaches it by name, so it would take an older part of that name. A part
 * that is no longer active has been moved there by an interrupted restore.
 */
export async function checkPartNamesUnused(replica: Replica, { parts }: Share): Promise<Problem[]> {
  const detached = await listDetachedParts(replica);
  const active = new Set((await readParts(replica, "active")).map(({ name }) => name));
  const taken = parts.filter((name) => detached.has(name) && active.has(name));
  return taken.length > 0 ? [partNameTakenProblem(replica, taken)] : [];
}

async function readParts(replica: Replica, state: "active" | "NOT active"): Promise<HashedPart[]> {
  const columns = "name, partition_id, min_block_number, max_block_number, rows, hash_of_all_files";
  const sql = `SELECT ${columns} FROM system.parts WHERE ${state} AND ${matchTable(replica)}`;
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

/** False with a TTL, after a lightweight DELETE, and for an engine such as ReplacingMergeTree. */
async function mergesKeepRows(replica: Replica): Promise<boolean> {
  const rows = await query(
    replica.server,
    "SELECT 1 FROM system.tables WHERE engine = 'ReplicatedMergeTree' AND engine_full NOT LIKE '% TTL %' " +
      `AND database = ${quoteSqlString(replica.database)} AND name = ${quoteSqlString(replica.table)} ` +
      `AND (SELECT countIf(has_lightweight_delete) FROM system.parts WHERE active AND ${matchTable(replica)}) = 0`,
  );
  return rows.length > 0;
}

/**
 * Selects parts that hold every block of the table exactly once. Pure.
 *
 * @param replicas the active parts of each replica
 * @param keepsRows see {@link mergesKeepRows}
 * @returns the index of the replica to restore first, and the parts that each replica contributes. Undefined if every
 *   replica lacks rows that another one has merged with rows that both have
 */
export function chooseParts<Chosen extends Part>(
  replicas: readonly (readonly Chosen[])[],
  keepsRows: boolean,
): { readonly first: number; readonly parts: readonly (readonly Chosen[])[] } | undefined {
  const widestFirst = replicas
    .flatMap((parts, replica) => parts.map((part) => ({ ...part, replica })))
    .sort((a, b) => countBlocks(b) - countBlocks(a));
  const partitions = groupBy(widestFirst, ({ partition }) => partition);
  const candidates = [...replicas.entries()].sort(([, a], [, b]) => countRows(b) - countRows(a));
  for (const [first] of candidates) {
    const chosen = partitions.map((parts) => {
      const taken = parts.filter(({ replica }) => replica === first);
      for (const part of parts) {
        const overlapping = taken.filter((other) => overlaps(other, part));
        if (overlapping.length === 0) taken.push(part);
        else if (!holdAllRows(overlapping, part, keepsRows)) return undefined;
      }
      return taken;
    });
    if (!chosen.every((parts) => parts !== undefined)) continue;
    const all = chosen.flat();
    return { first, parts: replicas.map((_, index) => all.filter(({ replica }) => replica === index)) };
  }
  return undefined;
}

function countRows(parts: readonly Part[]): number {
  return parts.reduce((sum, { rows }) => sum + rows, 0);
}

/** Failed inserts and mutations leave gaps in the block numbers, which only the row counts tell from missing parts. */
function holdAllRows(parts: readonly Part[], other: Part, keepsRows: boolean): boolean {
  if (parts.some((part) => contains(part, other))) return true;
  if (!parts.every((part) => contains(other, part))) return false;
  const hasNoGap = parts.reduce((sum, part) => sum + countBlocks(part), 0) === countBlocks(other);
  return hasNoGap || (keepsRows && countRows(parts) === other.rows);
}

function countBlocks({ minBlock, maxBlock }: Part): number {
  return maxBlock - minBlock + 1;
}

function overlaps(a: Part, b: Part): boolean {
  return a.minBlock <= b.maxBlock && b.minBlock <= a.maxBlock;
}

function contains(outer: Part, inner: Part): boolean {
  return outer.minBlock <= inner.minBlock && inner.maxBlock <= outer.maxBlock;
}

const MAX_LISTED_PARTS = 5;

const partNameTakenProblem = defineProblem(
  "clickhouse-part-name-taken",
  (replica: Replica, names: readonly string[]) => ({
    where: replica.server.host.name,
    message:
      `detached parts of ${formatTable(replica)} have the names of active ones: ` +
      `${formatTruncatedList(names, MAX_LISTED_PARTS)}. SYSTEM RESTORE REPLICA would attach these in their place.`,
    fix: "Move them out of detached/, and run the same command again. system.detached_parts has their paths.",
  }),
);
