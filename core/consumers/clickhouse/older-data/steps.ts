/**
 * Protects ClickHouse when ZooKeeper restarts on older data, for example from a backup. With metadata that is older
 * than its parts, ClickHouse would hand out block numbers a second time, acknowledge the inserts, and then drop them as
 * obsolete. Its tables stay writable, so no health check would notice.
 *
 * 1. Before ZooKeeper restarts, the step `ck.detachTables` *holds* each server (`hold.ts`). It detaches the replicated tables, and
 *    lists them in a *record* on the server's host.
 * 2. Afterwards, a single step `ck.rebuildTables` gives the recorded tables of all servers new metadata (`rebuild.ts`), and removes
 *    the records.
 */
import { z } from "zod";
import { listHostNames } from "../../../arguments/hosts";
import { askEach, isConfirmed } from "../../../engine/ask";
import { gatherOrRefuse } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import type { OlderDataProcedure } from "../../driver";
import type { ClickHouseArgs } from "../args";
import type { ClickHouseServer } from "../query";
import { listServers } from "../server";
import { defineClickHouseStep, type Context, type Subject } from "../steps/define";
import { checkTablesRebuildable } from "./check";
import { readAllHeldTables, readHeldTables } from "./held-tables";
import { detachTables, holdTables } from "./hold";
import { rebuildHeldTables } from "./rebuild";

export const olderDataProcedure: OlderDataProcedure<ClickHouseArgs> = {
  check: checkTablesRebuildable,
  planHold,
  isHeld: async (context) => isAnyServerHeld(listServers(context)),
  planRebuild,
};

function planHold(subject: Subject): Step[] {
  const { name, hosts } = subject.consumer;
  return listHostNames(hosts).map((host) =>
    detachTables.step(subject, { id: `detach ${name} ${host}`, host, params: {}, lasting: true }),
  );
}

/** @returns undefined if that is unknown, because no record was found, but some host has not answered */
async function isAnyServerHeld(servers: readonly ClickHouseServer[]): Promise<boolean | undefined> {
  const answers = await askEach(servers, readHeldTables);
  const hasRecord = answers.some(([, answer]) => isConfirmed(answer, (record) => record !== undefined));
  if (hasRecord) return true;
  const hasSilentHost = answers.some(([, answer]) => answer.state === "unknown");
  return hasSilentHost ? undefined : false;
}

/** The step works on all servers. It is listed under the first host only because every step needs a host. */
function planRebuild(subject: Subject): Step[] {
  const { name, hosts } = subject.consumer;
  const [host] = listHostNames(hosts);
  return [rebuildTables.step(subject, { id: `rebuild ${name}`, host, params: {} })];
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
 * If the hold was interrupted, some servers have a record and others do not. The rebuild removes the znodes of all replicas, so it
 * must include them all, and the missed servers are held now.
 */
async function finishInterruptedHold(context: Context): Promise<void> {
  const records = await readAllHeldTables(listServers(context));
  const heldTables = records.flatMap(({ record }) => record?.tables ?? []);
  if (heldTables.length === 0) return;

  // A rebuild writes each table's `share` into the records. If all have one, an earlier rebuild was interrupted and not the hold,
  // and a server without a record has been rebuilt already.
  const hasRebuildBegun = heldTables.every(({ share }) => share !== undefined);
  if (hasRebuildBegun) return;

  const missedServers = records.filter(({ record }) => !record).map(({ server }) => server);
  await gatherOrRefuse(missedServers.map(({ host }) => holdTables({ ...context, host })));
}
