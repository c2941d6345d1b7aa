/**
 * Gives one replica of a ClickHouse table new znodes, and puts its *share*, the parts chosen from its disk, back into the table.
 *
 * SYSTEM RESTORE REPLICA creates the replica's znodes, and moves all its parts to the table's directory `detached/`. Only on the
 * replica that is restored first does the statement attach the parts again. On the others, they are attached here one by one.
 *
 * Each action first looks at what is already done, so a run that was killed can be repeated.
 */
import { formatTruncatedList, Refusal } from "../../../engine/errors";
import { waitFor } from "../../../engine/wait";
import { QueryFailed, quoteSqlString } from "../query";
import { attachTables, detachTablesPermanently } from "./attach-tables";
import { checkPartNamesUnused, listMissingParts, selectUnattached } from "./locate-parts";
import { notRebuiltProblem } from "./not-rebuilt";
import { listDetachedParts } from "./read-parts";
import { hasZnodes, isTableAttached, isWritable, runLongStatement } from "./replica-queries";
import type { Share } from "./share";
import { quoteTable, type Replica } from "./tables";

const WRITABLE_TIMEOUT_MS = 120_000;
const MAX_LISTED_PARTS = 5;

export async function restoreReplica(replica: Replica, share: Share): Promise<void> {
  // `runRestoreStatement` may detach the table for a moment. A run that was killed then has left the table detached.
  if (!(await isTableAttached(replica))) await attachTables(replica.server, [replica]);

  // Once restored, a replica fetches the parts of the replicas before it. If its `detached/` has an identical part, ClickHouse uses
  // that up instead of fetching, even if the part belongs to this share. So fetches are paused until the share is attached.
  const mustPauseFetches = !share.isFirst && share.parts.length > 0;
  if (mustPauseFetches)
    await runLongStatement(replica, `SYSTEM STOP REPLICATION QUEUES ${quoteTable(replica)}`);

  if (!(await hasZnodes(replica))) {
    await requireShareIntact(replica, share);
    await runRestoreStatement(replica);
  }
  // If a run was killed during the restore, the server is still finishing that statement.
  await waitUntilWritable(replica);
  await attachShareParts(replica, share);

  if (mustPauseFetches)
    await runLongStatement(replica, `SYSTEM START REPLICATION QUEUES ${quoteTable(replica)}`);
}

/** Checks that the names of the share's parts are still free in `detached/`, and that no part is missing. */
async function requireShareIntact(replica: Replica, share: Share): Promise<void> {
  const problems = await checkPartNamesUnused(replica, share);
  if (problems.length > 0) throw new Refusal(problems);
  const missing = await listMissingParts(replica, share);
  if (missing.length > 0) throw partsRefusal(replica, missing, "are missing");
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

async function waitUntilWritable(replica: Replica): Promise<void> {
  const observe = async () => ({ done: await isWritable(replica), found: "read-only" });
  if (!(await waitFor(observe, { timeoutMs: WRITABLE_TIMEOUT_MS })).done)
    throw new Refusal([notRebuiltProblem(replica, "it is still read-only. Try SYSTEM RESTART REPLICA")]);
}

async function attachShareParts(replica: Replica, share: Share): Promise<void> {
  for (const name of await listUnattachedParts(replica, share)) {
    const sql = `ALTER TABLE ${quoteTable(replica)} ATTACH PART ${quoteSqlString(name)} SETTINGS insert_deduplicate = 0`;
    await runLongStatement(replica, sql);
  }
  const remaining = await listUnattachedParts(replica, share);
  if (remaining.length > 0) throw partsRefusal(replica, remaining, "are still in detached/");
}

async function listUnattachedParts(replica: Replica, share: Share): Promise<readonly string[]> {
  return selectUnattached(share, await listDetachedParts(replica));
}

/** @param finding what is wrong with the named parts, such as `are missing` */
function partsRefusal(replica: Replica, names: readonly string[], finding: string): Refusal {
  const reason = `the parts ${formatTruncatedList(names, MAX_LISTED_PARTS)} ${finding}`;
  return new Refusal([notRebuiltProblem(replica, reason)]);
}
