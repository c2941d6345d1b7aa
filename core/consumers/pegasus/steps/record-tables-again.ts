/**
 * A step of repointing Pegasus: records the tables again if a meta server has run since the move stopped them all (the
 * fence), for example because its host restarted it while this program was dead. Changes that the server accepted are
 * legitimate, so the verification must not compare with the first record.
 *
 * Every meta is stopped and the copy is up to date, so the tables are read from the metadata that the metas will load.
 * This is only for the method `copy`: a recovery has `save-settings.ts`.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { withEnsembleClient } from "../ensemble-client";
import type { PegasusMove } from "../facts";
import { tableLayoutSchema, type TableLayout } from "../read/apps";
import { saveSettings } from "../table-settings";
import { readTables, toTableSettings, type TableZnode } from "../table-znodes";
import { getClusterZnodes } from "../znodes";
import { getSettingsLocation, listDeclaredMetas, type Context } from "./context";
import { definePegasusStep } from "./define";
import { ensureMetaIsDown, getMetaDownStepId } from "./ensure-meta-is-down";
import { clusterParams, toClusterParams } from "./params";

export function recordTablesAgainStep(pegasus: PegasusMove): Step {
  const { consumer, facts } = pegasus;
  return recordTablesAgain.step(pegasus, {
    id: getRecordTablesAgainStepId(consumer.name),
    host: facts.shell.on,
    params: { ...toClusterParams(pegasus), root: getClusterZnodes(consumer, facts)?.root },
  });
}

export function getRecordTablesAgainStepId(consumer: string): string {
  return `record tables of ${consumer} again`;
}

export const recordTablesAgain = definePegasusStep({
  kind: "pg.recordAgain",
  role: "prepare",
  params: clusterParams.extend({
    /** The znode of the metadata, including the chroot. If it is unknown, the first record stays in force. */
    root: z.string().startsWith("/").optional(),
  }),
  result: z.object({
    /** Includes dropped tables. Absent if the first record is still current. */
    tables: z.array(tableLayoutSchema).optional(),
  }),
  describe: () => ({ action: "record the tables again, if a meta has run since the metas were stopped" }),
  async observe(context) {
    if (context.applied) return { done: true, found: "recorded" };
    return hasMetaRunSinceFence(context)
      ? { done: false, found: "a meta has run since the tables were recorded" }
      : { done: true, found: "no meta has run since the tables were recorded", result: {} };
  },
  async apply(context) {
    const { root } = context.params;
    // Repeat the check from `observe`. A resumed run that has to begin again at its first step calls `apply` directly.
    if (root === undefined || !hasMetaRunSinceFence(context)) return {};
    const znodes = await withEnsembleClient(context.to, (client) => readTables(client, root));
    const settings = { isCurrent: true, tables: znodes.flatMap(toTableSettings) };
    await saveSettings(context.runtime, getSettingsLocation(context), settings);
    return { tables: znodes.flatMap(toTableLayout) };
  },
});

/** Whether this run found that a meta server had been started after the fence stopped it. */
export function hasMetaRunSinceFence(context: Context): boolean {
  return listDeclaredMetas(context).some(
    ({ name }) => context.result(ensureMetaIsDown, getMetaDownStepId(name)).ranOn !== undefined,
  );
}

function toTableLayout({ id, app }: TableZnode): TableLayout[] {
  if (!app) return [];
  const status = app.status.replace("app_status::AS_", "");
  return [
    { id, name: app.app_name, status, partitions: app.partition_count, replicas: app.max_replica_count },
  ];
}
