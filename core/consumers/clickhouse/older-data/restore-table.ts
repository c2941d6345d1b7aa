/**
 * Restores the metadata of one ClickHouse table from the parts on its replicas' disks, which is the last stage of `rebuild.ts`.
 * By then the table has no znodes, and each replica's *share*, the parts to take from its disk, is recorded.
 *
 * The replicas are restored one after the other. SYSTEM RESTORE REPLICA moves all of a replica's parts to `detached/`,
 * and creates its znodes. Only on the first replica does it attach the parts again, so the other replicas' shares are
 * attached here. Each function first looks at what is already done, so a run that was killed can be repeated.
 */
import { defineProblem, formatTruncatedList, Refusal } from "../../../engine/errors";
import { groupBy } from "../../../engine/group-by";
import { waitFor } from "../../../engine/wait";
import { query, QueryFailed, queryValue, quoteSqlString } from "../query";
import { attachTables, detachTablesPermanently } from "./attach-tables";
import { getHeldTablesPath, type Share } from "./held-tables";
import { checkPartNamesUnused, listMissingParts, selectUnattached } from "./locate-parts";
import { planShares } from "./plan-shares";
import { listDetachedParts } from "./read-parts";
import {
  formatTable,
  matchTable,
  quoteTable,
  STATEMENT_TIMEOUT_MS,
  type Replica,
  type TableReplicas,
} from "./tables";

const WRITABLE_TIMEOUT_MS = 120_000;
const MAX_LISTED_PARTS = 5;

interface ReplicaShare {
  readonly replica: Replica;
  readonly share: Share;
}

/** @throws Refusal if a part cannot be accounted for, or if the operator has yet to restore the table by hand */
export async function restoreTable(replicas: TableReplicas, log: (line: string) => void): Promise<void> {
  const shares = listShares(replicas);
  const isLeftToOperator = shares.length === 0;
  if (isLeftToOperator) return requireRestoredByHand(replicas);

  for (const { replica, share } of shares) await restoreReplicaWithShare(replica, share);
  for (const { replica } of shares) await syncReplica(replica);
  const parts = shares.flatMap(({ share }) => share.parts);
  await requirePartsRegistered(replicas[0], parts);
  log(`${formatTable(replicas[0])}: all ${parts.length} parts are attached and replicated`);
  for (const { replica, share } of shares) await dropOutdatedParts(replica, share);
}

/** Returns the shares in the order in which their replicas are restored, or none if the operator must restore them. */
export function listShares(replicas: TableReplicas): ReplicaShare[] {
  const shares: ReplicaShare[] = [];
  for (const { share, ...replica } of replicas) {
    if (share !== undefined && share !== "manual") shares.push({ replica, share });
  }
  return shares.sort((a, b) => Number(b.share.isFirst) - Number(a.share.isFirst));
}

/** Lists the names of the replicas that ZooKeeper knows for this table. */
export async function listReplicaZnodes({ server, path }: Replica): Promise<string[]> {
  const sql = `SELECT name FROM system.zookeeper WHERE path = ${quoteSqlString(`${path}/replicas`)}`;
  return (await query(server, sql)).flat();
}

/** Accepts the table if the operator has made every replica writable, and otherwise explains why that is needed. */
async function requireRestoredByHand(replicas: TableReplicas): Promise<void> {
  if ((await Promise.all(replicas.map(isWritable))).every(Boolean)) return;
  const plan = await planShares(replicas);
  const obstacle = plan.kind === "manual" ? plan.obstacle : "its parts could not be chosen";
  throw new Refusal([notRebuiltProblem(replicas[0], obstacle)]);
}

async function restoreReplicaWithShare(replica: Replica, share: Share): Promise<void> {
  // `runRestoreStatement` may detach the table and attach it again. A run that was killed in between left it detached.
  if (!(await isAttached(replica))) await attachTables(replica.server, [replica]);
  const mustPauseFetches = !share.isFirst && share.parts.length > 0;
  if (mustPauseFetches) await restoreAndAttachWithFetchesPaused(replica, share);
  else await restoreAndAttach(replica, share);
}

/**
 * Once restored, a replica fetches the parts of the replicas that were restored before it. If its `detached/` has an
 * identical part, ClickHouse uses that up instead of fetching, even if the part belongs to this replica's share and
 * has yet to be attached. So fetches are paused until the share is attached.
 */
async function restoreAndAttachWithFetchesPaused(replica: Replica, share: Share): Promise<void> {
  await runLongStatement(replica, `SYSTEM STOP REPLICATION QUEUES ${quoteTable(replica)}`);
  await restoreAndAttach(replica, share);
  await runLongStatement(replica, `SYSTEM START REPLICATION QUEUES ${quoteTable(replica)}`);
}

async function restoreAndAttach(replica: Replica, share: Share): Promise<void> {
  if (!(await hasZnodes(replica))) await createZnodes(replica, share);
  // If a run was killed during the restore, the server is still finishing that statement, so wait for it.
  await waitUntilWritable(replica);
  await attachShare(replica, share);
}

/**
 * Deletes the parts that merges had already replaced. The restore has moved them to `detached/` too, where ClickHouse
 * never deletes them, and where their names would collide with those of new parts.
 */
async function dropOutdatedParts(replica: Replica, share: Share): Promise<void> {
  const detached = await listDetachedParts(replica);
  for (const name of share.outdated.filter((part) => detached.has(part)))
    await runLongStatement(
      replica,
      `ALTER TABLE ${quoteTable(replica)} DROP DETACHED PART ${quoteSqlString(name)} SETTINGS allow_drop_detached = 1`,
    );
}

async function createZnodes(replica: Replica, share: Share): Promise<void> {
  const problems = await checkPartNamesUnused(replica, share);
  if (problems.length > 0) throw new Refusal(problems);
  refuseIfAnyParts(replica, "are missing", await listMissingParts(replica, share));
  await runRestoreStatement(replica);
}

async function waitUntilWritable(replica: Replica): Promise<void> {
  const observe = async () => ({ done: await isWritable(replica), found: "read-only" });
  if (!(await waitFor(observe, { timeoutMs: WRITABLE_TIMEOUT_MS })).done)
    throw new Refusal([notRebuiltProblem(replica, "it is still read-only. Try SYSTEM RESTART REPLICA")]);
}

async function runRestoreStatement(replica: Replica): Promise<void> {
  try {
    await runLongStatement(replica, `SYSTEM RESTORE REPLICA ${quoteTable(replica)}`);
  } catch (error) {
    if (!(error instanceof QueryFailed) || !(await hasZnodes(replica))) throw error;
    // The statement has created the znodes, and then failed on a part, such as a duplicate whose new name is taken. It
    // has therefore not started the table. Detaching and attaching the table starts it.
    await detachTablesPermanently(replica.server, [replica]);
    await attachTables(replica.server, [replica]);
  }
}

async function hasZnodes(replica: Replica): Promise<boolean> {
  const { replica: replicaName } = replica;
  return (await listReplicaZnodes(replica)).includes(replicaName);
}

/** Attaches the parts of the share that are in `detached/`, and checks that none remains there. */
async function attachShare(replica: Replica, share: Share): Promise<void> {
  const listUnattached = async () => selectUnattached(share, await listDetachedParts(replica));
  for (const name of await listUnattached())
    await runLongStatement(
      replica,
      `ALTER TABLE ${quoteTable(replica)} ATTACH PART ${quoteSqlString(name)} SETTINGS insert_deduplicate = 0`,
    );
  refuseIfAnyParts(replica, "are still in detached/", await listUnattached());
}

/**
 * Waits until the replica has every part. If no replica can provide a part, ClickHouse replaces it with an empty one
 * and the wait succeeds, so the count of lost parts is checked too.
 */
async function syncReplica(replica: Replica): Promise<void> {
  await runLongStatement(replica, `SYSTEM SYNC REPLICA ${quoteTable(replica)} LIGHTWEIGHT`);
  const sql = `SELECT lost_part_count FROM system.replicas WHERE ${matchTable(replica)}`;
  const lost = (await queryValue(replica.server, sql)) ?? "an unknown number of";
  if (lost !== "0") throw new Refusal([notRebuiltProblem(replica, `${lost} parts were lost in replication`)]);
}

/**
 * Checks that every part was attached. Row counts and part names cannot prove that, because merges and TTLs change
 * them. But each attached part gets a block number from the new metadata, so a partition must have issued at least as
 * many numbers as it has parts. New inserts only issue more.
 */
async function requirePartsRegistered(replica: Replica, parts: readonly string[]): Promise<void> {
  // Each block number is a sequential znode, and both its creation and its deletion raise the parent's `cversion`. So
  // cversion = created + deleted, numChildren = created - deleted, and half of their sum is the number created.
  const sql =
    "SELECT name, intDiv(cversion + numChildren, 2) FROM system.zookeeper " +
    `WHERE path = ${quoteSqlString(`${replica.path}/block_numbers`)}`;
  const rows = await query(replica.server, sql);
  const issued = new Map(rows.map(([partition, count]) => [partition, Number(count)]));
  for (const names of groupBy(parts, parsePartition)) {
    const partition = parsePartition(names[0]);
    const count = issued.get(partition) ?? 0;
    if (count >= names.length) continue;
    const reason = `only ${count} of ${names.length} parts of the partition ${partition} were attached`;
    throw new Refusal([notRebuiltProblem(replica, reason)]);
  }
}

/**
 * Returns the `202001` of `202001_1_5_2`. Tables in the deprecated syntax are partitioned by month, and their parts' names
 * begin with two dates, as in `20200103_20200128_1_5_2`.
 */
function parsePartition(partName: string): string {
  return /^(\d{6})\d\d_\1\d\d_\d+_\d+_\d+/.exec(partName)?.[1] ?? partName.slice(0, partName.indexOf("_"));
}

/** @param state what is wrong with the named parts, such as `are missing` */
function refuseIfAnyParts(replica: Replica, state: string, names: readonly string[]): void {
  if (names.length === 0) return;
  const reason = `the parts ${formatTruncatedList(names, MAX_LISTED_PARTS)} ${state}`;
  throw new Refusal([notRebuiltProblem(replica, reason)]);
}

async function isAttached(replica: Replica): Promise<boolean> {
  return (
    (await query(replica.server, `SELECT 1 FROM system.replicas WHERE ${matchTable(replica)}`)).length > 0
  );
}

async function isWritable(replica: Replica): Promise<boolean> {
  const sql = `SELECT 1 FROM system.replicas WHERE NOT is_readonly AND ${matchTable(replica)}`;
  return (await query(replica.server, sql)).length > 0;
}

function runLongStatement({ server }: Replica, sql: string): Promise<unknown> {
  return query(server, sql, STATEMENT_TIMEOUT_MS);
}

export const notRebuiltProblem = defineProblem(
  "clickhouse-table-not-rebuilt",
  (replica: Replica, reason: string) => ({
    where: replica.server.host.name,
    message: `${formatTable(replica)} could not be rebuilt: ${reason}.`,
    fix:
      "Fix the cause, and run the same command again. Or finish that table by hand (docs/guides/backup.md), and delete " +
      `${getHeldTablesPath(replica.server)} on every replica first.`,
  }),
);
