/**
 * Divides the rebuild of a ClickHouse table among its replicas, after ZooKeeper has restarted on older data. Each
 * replica gets a *share*: the data parts that are taken from its disk. This file changes nothing. `restore-table.ts`
 * later puts the chosen parts into the table, in this order:
 *
 * 1. The parts of the *first replica*, which is restored before the others. SYSTEM RESTORE REPLICA attaches them itself.
 * 2. The first replica's *duplicates*. If two parts of a partition have identical files, that statement leaves the second
 *    part in the table's directory `detached/`, although its rows belong to the table.
 * 3. The parts chosen from the other replicas, where that statement attaches nothing. They hold inserts that the first
 *    replica had not fetched yet when ZooKeeper stopped.
 *
 * If there is no safe way to do that, the table is left to the operator.
 */
import { pairByPosition } from "../../../engine/concurrently";
import { groupBy } from "../../../engine/group-by";
import { query, quoteSqlString } from "../query";
import { canReattachDuplicates, mayDeduplicateEveryAttach, readVersion } from "../version";
import { chooseParts, countRows } from "./choose-parts";
import { findSupersedingPart, type OrderedPart } from "./part-order";
import { listDetachedParts, readActiveParts, readOutdatedParts, type HashedPart } from "./read-parts";
import type { Share } from "./share";
import { matchTable, quoteTable, STATEMENT_TIMEOUT_MS, type Replica, type TableReplicas } from "./tables";

type RebuildPlan =
  /** One share for each replica, in the order in which the replicas were given. */
  | { readonly kind: "automatic"; readonly shares: readonly Share[] }
  /** The operator must rebuild the table. `obstacle` says why. */
  | { readonly kind: "manual"; readonly obstacle: string };

/** The parts that were chosen from one replica, oldest first. */
interface Contribution {
  readonly replica: Replica;
  readonly isFirst: boolean;
  readonly parts: readonly HashedPart[];
}

export async function planShares(replicas: TableReplicas): Promise<RebuildPlan> {
  const contributions = await chooseContributions(replicas);
  if (!contributions) return { kind: "manual", obstacle: "each replica has rows that the others lack" };

  const obstacle = await findAttachObstacle(contributions);
  if (obstacle !== undefined) return { kind: "manual", obstacle };

  return { kind: "automatic", shares: await Promise.all(contributions.map(readShare)) };
}

/** @returns undefined if no choice of parts holds every row exactly once */
async function chooseContributions(replicas: TableReplicas): Promise<Contribution[] | undefined> {
  const activeParts = await Promise.all(replicas.map(readActiveParts));
  const keepsRows = (await Promise.all(replicas.map(mergesKeepRows))).every(Boolean);
  const choice = chooseParts(activeParts, keepsRows);
  if (!choice) return undefined;

  const firstReplica = replicas[choice.firstReplicaIndex];
  return pairByPosition(replicas, choice.partsByReplica).map(([replica, parts]) => ({
    replica,
    isFirst: replica === firstReplica,
    parts: parts.toSorted((a, b) => a.minBlock - b.minBlock),
  }));
}

/**
 * Whether a merged part has as many rows as the parts that it was made from. That is not so with a TTL, after a
 * lightweight DELETE, or with an engine such as ReplacingMergeTree.
 */
async function mergesKeepRows(replica: Replica): Promise<boolean> {
  const rows = await query(
    replica.server,
    "SELECT 1 FROM system.tables WHERE engine = 'ReplicatedMergeTree' AND engine_full NOT LIKE '% TTL %' " +
      `AND database = ${quoteSqlString(replica.database)} AND name = ${quoteSqlString(replica.table)} ` +
      `AND (SELECT countIf(has_lightweight_delete) FROM system.parts WHERE active AND ${matchTable(replica)}) = 0`,
  );
  return rows.length > 0;
}

/** @returns the reason why the chosen parts cannot be attached safely, or undefined if they can */
async function findAttachObstacle(contributions: readonly Contribution[]): Promise<string | undefined> {
  const firstReplicaParts = contributions.filter(({ isFirst }) => isFirst).flatMap(listPartsWithReplica);
  const otherReplicaParts = contributions.filter(({ isFirst }) => !isFirst).flatMap(listPartsWithReplica);
  const { originals, duplicates } = separateDuplicates(firstReplicaParts);
  if (!(await canAttachDuplicates(duplicates)))
    return "some parts are identical, which needs ClickHouse 24.8";

  // In engines such as ReplacingMergeTree, the part that is attached last wins, even if its rows are the older ones.
  const attachOrder = [...originals, ...duplicates, ...otherReplicaParts];
  if (await hasPartThatAttachSkips(attachOrder))
    return "some parts are identical, and this ClickHouse attaches those only if every replica of the table has the setting replicated_deduplication_window = 0";

  const supersedingPart = await findSupersedingPart(attachOrder);
  if (supersedingPart === undefined) return undefined;
  return `the part ${supersedingPart} would be attached after newer ones, and might supersede their rows`;
}

function listPartsWithReplica({ replica, parts }: Contribution): OrderedPart[] {
  return parts.map((part) => ({ ...part, replica }));
}

/** Among the identical parts of a partition, the oldest is the original, and all later parts are duplicates. */
function separateDuplicates(parts: readonly OrderedPart[]) {
  const identicalGroups = groupBy(parts, ({ partition, hash }) => `${partition} ${hash}`);
  const originals = new Set(identicalGroups.map(([oldest]) => oldest));
  return { originals, duplicates: parts.filter((part) => !originals.has(part)) };
}

/** All duplicates are on the first replica, so only that server's version matters. */
async function canAttachDuplicates(duplicates: readonly OrderedPart[]): Promise<boolean> {
  const [duplicate] = duplicates;
  if (!duplicate) return true;
  return canReattachDuplicates(await readVersion(duplicate.replica.server));
}

/** A part is also skipped if an identical one was attached on another replica, because the hashes are in ZooKeeper. */
async function hasPartThatAttachSkips(attachOrder: readonly OrderedPart[]): Promise<boolean> {
  const { duplicates } = separateDuplicates(attachOrder);
  for (const { server, database, table } of new Set(duplicates.map(({ replica }) => replica))) {
    if (!mayDeduplicateEveryAttach(await readVersion(server))) continue;
    const withoutDeduplication = await query(
      server,
      "SELECT 1 FROM system.tables WHERE match(engine_full, 'replicated_deduplication_window = 0(,|$)') " +
        `AND database = ${quoteSqlString(database)} AND name = ${quoteSqlString(table)}`,
    );
    if (withoutDeduplication.length === 0) return true;
  }
  return false;
}

/**
 * After the restore, `detached/` holds more than the chosen parts. It also holds whatever was there before, and the
 * *outdated* parts, which a merge or a mutation has replaced. A share lists both kinds, so that they are never attached.
 */
async function readShare({ replica, isFirst, parts }: Contribution): Promise<Share> {
  // ClickHouse loads outdated parts in the background, and lists only those that it has loaded. If the share missed an
  // outdated part, that part could be attached along with its replacement, and the table would have its rows twice.
  await query(replica.server, `SYSTEM WAIT LOADING PARTS ${quoteTable(replica)}`, STATEMENT_TIMEOUT_MS);
  const alreadyDetached = await listDetachedParts(replica);
  const outdatedNames = (await readOutdatedParts(replica)).map(({ name }) => name);
  return {
    isFirst,
    parts: parts.map(({ name }) => name),
    rows: countRows(parts),
    outdated: outdatedNames.filter((name) => !alreadyDetached.has(name)),
    unrelated: [...alreadyDetached],
  };
}
