/**
 * Protects ClickHouse when ZooKeeper restarts on older data, for example from a backup. With metadata that is older
 * than its parts, ClickHouse would hand out block numbers a second time, acknowledge the inserts, and then drop them as
 * obsolete. Its tables stay writable, so no health check would notice.
 *
 * The tables are therefore detached before ZooKeeper restarts (the *hold*, step `ck.detachTables`), and get new
 * metadata afterwards (the *rebuild*, step `ck.rebuildTables`).
 */
import { z } from "zod";
import { listHostNames } from "../../../arguments/hosts";
import { askEach, selectConfirmed } from "../../../engine/ask";
import { gatherOrRefuse } from "../../../engine/errors";
import { createMigrationDirectory } from "../../../journal/state-directory";
import { hasServingQuorum } from "../../../zookeeper/server/quorum";
import {
  createAlwaysApplyObserver,
  isAboutToApply,
  NOT_APPLIED_YET,
} from "../../../zookeeper/steps/definition/define-step";
import type { OlderDataProcedure } from "../../driver";
import type { ClickHouseArgs } from "../args";
import { listServers, toClickHouseServer } from "../server";
import { defineClickHouseStep, type Context } from "../steps/define";
import { attachTables, detachTablesPermanently } from "./attach-tables";
import { checkTablesRebuildable } from "./check";
import { abortConnectionAttemptsDuring } from "./dead-nodes";
import {
  isStoppedWhileDetached,
  readAllHeldTables,
  readHeldTables,
  removeHeldTables,
  writeHeldTables,
} from "./held-tables";
import { listAttachedTables } from "./list-tables";
import { rebuildHeldTables } from "./rebuild";
import { formatTable, quoteTable } from "./tables";

export const olderDataProcedure: OlderDataProcedure<ClickHouseArgs> = {
  check: checkTablesRebuildable,
  planHold: (subject) =>
    listHostNames(subject.consumer.hosts).map((host) =>
      detachTables.step(subject, {
        id: `detach ${subject.consumer.name} ${host}`,
        host,
        params: {},
        lasting: true,
      }),
    ),
  async isHeld(context) {
    const answers = await askEach(listServers(context), readHeldTables);
    if (selectConfirmed(answers).length > 0) return true;
    // A server that has not answered may be held, so the answer is then unknown.
    const hasSilentServer = answers.some(([, fact]) => fact.state === "unknown");
    return hasSilentServer ? undefined : false;
  },
  planRebuild(subject) {
    const [host] = listHostNames(subject.consumer.hosts);
    return [rebuildTables.step(subject, { id: `rebuild ${subject.consumer.name}`, host, params: {} })];
  },
};

export const detachTables = defineClickHouseStep({
  kind: "ck.detachTables",
  role: "fence",
  describe: () => ({ action: "detach the replicated tables", undo: "attach them" }),
  async observe(context) {
    if (isAboutToApply(context)) return NOT_APPLIED_YET;
    const attached = await listTablesToDetach(context);
    const held = await readHeldTables(toClickHouseServer(context));
    return {
      done: attached.length === 0 && held?.isDetached === true,
      found: `attached: ${attached.map(formatTable).join(", ") || "none"}`,
    };
  },
  apply: holdTables,
  /**
   * Attaches the tables again only if that is safe. If another run has held them too, or if the ensemble is serving,
   * ZooKeeper may already be on the older data, and the tables are left to a later rebuild.
   */
  async undo(context) {
    const server = toClickHouseServer(context);
    const held = await readHeldTables(server);
    if (held?.undoableBy !== context.run) return;
    if (await hasServingQuorum(context.runtime.ensemble(context.to.side))) return;
    await writeHeldTables(server, { ...held, isDetached: undefined });
    await attachTables(server, held.tables);
    await removeHeldTables(server);
  },
});

/** Records the tables before it detaches them, because ClickHouse says nothing about a detached table's znodes. */
async function holdTables(context: Context): Promise<void> {
  const { host, run, runtime } = context;
  const server = toClickHouseServer(context);
  const earlierRecord = await readHeldTables(server);
  const attached = await listTablesToDetach(context);
  const tablesByName = new Map(
    [...(earlierRecord?.tables ?? []), ...attached].map((table) => [quoteTable(table), table]),
  );
  const isOnlyHolder = !earlierRecord || earlierRecord.undoableBy === run;
  const record = { undoableBy: isOnlyHolder ? run : undefined, tables: [...tablesByName.values()] };

  await createMigrationDirectory(host, runtime.migration);
  if (attached.length > 0) await writeHeldTables(server, record);
  await abortConnectionAttemptsDuring(server, detachTablesPermanently(server, attached), context.log);
  await writeHeldTables(server, { ...record, isDetached: true });
}

async function listTablesToDetach(context: Context) {
  if (await isStoppedWhileDetached(toClickHouseServer(context))) return [];
  return (await listAttachedTables(context)).tables;
}

export const rebuildTables = defineClickHouseStep({
  kind: "ck.rebuildTables",
  role: "rebuild",
  result: z.object({ notice: z.string() }),
  describe: () => ({
    action:
      "rebuild the tables' metadata on every replica (SYSTEM RESTORE REPLICA), and verify that every part is attached",
  }),
  observe: createAlwaysApplyObserver("rebuilt", "not rebuilt yet"),
  async apply(context) {
    await finishInterruptedHold(context);
    const summary = await rebuildHeldTables(listServers(context), context.log);
    return { notice: `${context.consumer.name}: rebuilt ${summary}` };
  },
});

/**
 * Detaches the tables on the servers that an interrupted hold has not reached. The rebuild removes the znodes of all
 * replicas, so it must include them all.
 *
 * The rebuild later records each table's `share`, the parts that it takes from that replica. So if every table has one, an
 * earlier attempt has already got past this point.
 */
async function finishInterruptedHold(context: Context): Promise<void> {
  const records = await readAllHeldTables(listServers(context));
  const recordedTables = records.flatMap(({ record }) => record?.tables ?? []);
  const isRebuildDecided = recordedTables.every(({ share }) => share !== undefined);
  if (isRebuildDecided) return;
  const missedServers = records.filter(({ record }) => !record).map(({ server }) => server);
  await gatherOrRefuse(missedServers.map(({ host }) => holdTables({ ...context, host })));
}
