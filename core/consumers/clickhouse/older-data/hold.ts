/**
 * The step `ck.detachTables` *holds* a ClickHouse server before ZooKeeper restarts on older data: it detaches the replicated tables
 * permanently, so that they accept no inserts until their metadata is rebuilt (see `steps.ts`).
 *
 * ClickHouse says nothing about a detached table's znodes. So the tables are first listed in a *record*, a file on the server's host
 * (`held-tables.ts`). An interrupted attempt, or another run, may have left such a record already.
 *
 * Only a sole holder may undo the hold, and the record names that run in `undoableBy`. Once a second run holds the tables,
 * neither run may undo, because neither knows whether the other has restarted ZooKeeper.
 */
import { createMigrationDirectory } from "../../../journal/state-directory";
import { hasServingQuorum } from "../../../zookeeper/server/quorum";
import { isAboutToApply, NOT_APPLIED_YET } from "../../../zookeeper/steps/definition/define-step";
import { toClickHouseServer } from "../server";
import { defineClickHouseStep, type Context } from "../steps/define";
import { attachTables, detachTablesPermanently } from "./attach-tables";
import { abortConnectionAttemptsDuring } from "./dead-nodes";
import {
  isStoppedWhileDetached,
  readHeldTables,
  removeHeldTables,
  writeHeldTables,
  type HeldTables,
  type Table,
} from "./held-tables";
import { listAttachedTables } from "./list-tables";
import { formatTable, quoteTable } from "./tables";

export const detachTables = defineClickHouseStep({
  kind: "ck.detachTables",
  role: "fence",
  describe: () => ({ action: "detach the replicated tables", undo: "attach them" }),
  async observe(context) {
    // The step is applied even if another run holds the tables already, because the record must learn of this run.
    if (isAboutToApply(context)) return NOT_APPLIED_YET;
    const attached = await listTablesToDetach(context);
    const record = await readHeldTables(toClickHouseServer(context));
    return {
      done: attached.length === 0 && record?.isDetached === true,
      found: `attached: ${attached.map(formatTable).join(", ") || "none"}`,
    };
  },
  apply: holdTables,
  undo: releaseTablesIfSafe,
});

export async function holdTables(context: Context): Promise<void> {
  const { host, run, runtime, log } = context;
  const server = toClickHouseServer(context);
  const earlierRecord = await readHeldTables(server);
  const attached = await listTablesToDetach(context);
  const record = extendRecord(earlierRecord, attached, run);

  // This also creates the parent directory, which will contain the record.
  await createMigrationDirectory(host, runtime.migration);
  // If this process dies while it detaches the tables, only the record will tell the next attempt which tables there were.
  if (attached.length > 0) await writeHeldTables(server, record);
  // Each read-only table keeps trying to reach the dead ZooKeeper hosts, and a DETACH waits about 8 s for such an attempt.
  // Aborting ClickHouse's attempts to connect to those hosts saves hours if there are hundreds of tables.
  const detaching = detachTablesPermanently(server, attached);
  await abortConnectionAttemptsDuring(server, detaching, log);
  await writeHeldTables(server, { ...record, isDetached: true });
}

async function listTablesToDetach(context: Context): Promise<Table[]> {
  // A server that is down cannot be asked. If its record shows a complete hold, it has no attached tables.
  if (await isStoppedWhileDetached(toClickHouseServer(context))) return [];
  const { tables } = await listAttachedTables(context);
  return tables;
}

/** Adds the attached tables to those that are held already. The result does not claim yet that all are detached. */
function extendRecord(earlier: HeldTables | undefined, attached: readonly Table[], run: string): HeldTables {
  const allTables = [...(earlier?.tables ?? []), ...attached];
  const tablesByName = new Map(allTables.map((table) => [quoteTable(table), table]));
  const tables = [...tablesByName.values()];

  const isHeldByAnotherRun = earlier !== undefined && earlier.undoableBy !== run;
  // Without `undoableBy`, neither this run nor the earlier one can undo the hold.
  if (isHeldByAnotherRun) return { tables };
  return { tables, undoableBy: run };
}

/** Attaches the tables again, unless ZooKeeper may already be on the older data. They are then left to a later rebuild. */
async function releaseTablesIfSafe(context: Context): Promise<void> {
  const server = toClickHouseServer(context);
  const record = await readHeldTables(server);
  // Another run that holds the tables too may have restarted ZooKeeper.
  if (record?.undoableBy !== context.run) return;
  // The undo is safe only while the ensemble is still down. If it serves, it may have started on the older data.
  const ensembleToRestart = context.runtime.ensemble(context.to.side);
  if (await hasServingQuorum(ensembleToRestart)) return;

  // If this process dies while it attaches the tables, the record must not claim that all are detached.
  await writeHeldTables(server, { ...record, isDetached: undefined });
  await attachTables(server, record.tables);
  await removeHeldTables(server);
}
