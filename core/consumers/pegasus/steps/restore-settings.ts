/**
 * A step of `method: recover`: writes the settings that `save-settings.ts` has saved into the znodes of Pegasus's rebuilt
 * tables. These are the tables' names and their per-table options ("envs"), of which the replica servers had only stale
 * values. Pegasus's word for a table is `app`.
 *
 * No meta server is running, and none can become leader, because each config.ini still has
 * `recover_from_replica_server = true`. The next leader loads the settings and distributes them to the replica servers.
 *
 * `clear-root.ts` has created the znode {@link RECOVERY_MARKER}, which means "the settings are not restored yet". This step
 * deletes that znode last, so the step is done once the znode is gone.
 */
import { DecisionRequiredError } from "../../../engine/advice";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import type { ZooKeeperClient } from "../../../zookeeper/protocol/client";
import { withEnsembleClient } from "../ensemble-client";
import type { PegasusMove } from "../facts";
import { CLUSTER_INFO } from "../read/cluster-info";
import { RECOVERY_MARKER } from "../recovery-marker";
import { queryShell } from "../shell";
import { getSettingsPath, loadSettings, type SavedSettings, type TableSettings } from "../table-settings";
import { isDropped, readTables, type TableZnode } from "../table-znodes";
import { getMetadataRoot, getSettingsLocation, getShellLocation, type Context } from "./context";
import { definePegasusStep } from "./define";
import { recordedParams, toParamsWithClusterRecord } from "./params";

export function restoreTableSettingsStep(pegasus: PegasusMove): Step {
  const id = `restore settings of ${pegasus.consumer.name}`;
  return restoreTableSettings.step(pegasus, {
    id,
    host: pegasus.facts.metas[0]?.name,
    params: toParamsWithClusterRecord(pegasus),
  });
}

export const restoreTableSettings = definePegasusStep({
  kind: "pg.restoreSettings",
  role: "copy",
  params: recordedParams,
  describe: () => ({ action: "restore each table's envs and name in the rebuilt metadata" }),
  async observe(context) {
    const hasRecoveryMarker = await withEnsembleClient(context.to, (client) =>
      client.exists(`${getMetadataRoot(context)}/${RECOVERY_MARKER}`),
    );
    if (!hasRecoveryMarker) return { done: true, found: "restored" };
    // The tables still have the settings that each replica had recorded for itself.
    return { done: false, found: "the settings of the replicas' records" };
  },
  async apply(context) {
    await requireNoLeader(context);
    const saved = await requireSavedSettings(context);
    const root = getMetadataRoot(context);
    return withEnsembleClient(context.to, async (client) => {
      const rebuiltTables = selectLiveTables(await readTables(client, root));
      const unsavedTables = describeUnsavedTables(rebuiltTables, saved.tables);
      if (unsavedTables.length > 0) requireMissingEnvsAccepted(context, unsavedTables);
      const restoredCount = await writeSettings(client, rebuiltTables, saved.tables);
      const marker = `${root}/${RECOVERY_MARKER}`;
      if (await client.exists(marker)) await client.delete(marker);
      // `unknown` lists the tables whose envs are not known, because they were not saved.
      return { restored: restoredCount, unknown: unsavedTables };
    });
  },
});

/** A leading meta server would not notice the changes, and would overwrite them. */
async function requireNoLeader(context: Context): Promise<void> {
  const answer = await queryShell(context.runtime, getShellLocation(context), CLUSTER_INFO);
  if (!answer.ok) return;
  throw new MigrationError(
    "pegasus-meta-leads-too-early",
    "a meta server leads already, although the tables' settings are not restored yet. Stop it, and run the same command again.",
  );
}

async function requireSavedSettings(context: Context): Promise<SavedSettings> {
  const location = getSettingsLocation(context);
  const saved = await loadSettings(context.runtime, location);
  if (saved) return saved;
  throw new MigrationError(
    "pegasus-saved-envs-missing",
    `no meta's host has ${getSettingsPath(context.runtime, location)}, the file with the saved envs. ` +
      `Put it back and run the same command again, or go back: set active: ${context.from.side} and run pulumi up.`,
  );
}

type RebuiltTable = Required<TableZnode>;

/**
 * Returns the tables that are live after the recovery. They include tables that the user had dropped, because a recovery
 * brings those back.
 */
function selectLiveTables(znodes: readonly TableZnode[]): RebuiltTable[] {
  return znodes.map(requireReadable).filter(({ app }) => !isDropped(app));
}

function requireReadable({ app, ...znode }: TableZnode): RebuiltTable {
  if (app) return { ...znode, app };
  throw new MigrationError(
    "pegasus-table-unreadable",
    `${znode.path}: this znode should describe a table that Pegasus's recover command has written, but has other data. To go back, switch active (source or target) to its previous value and run pulumi up.`,
  );
}

function describeUnsavedTables(tables: readonly RebuiltTable[], saved: readonly TableSettings[]): string[] {
  const savedIds = new Set(saved.map(({ id }) => id));
  return tables.filter(({ id }) => !savedIds.has(id)).map(({ id, app }) => `table ${app.app_name} (${id})`);
}

function requireMissingEnvsAccepted({ consumer, log }: Context, tables: readonly string[]): void {
  const names = tables.join(", ");
  if (!consumer.allowIncompleteMetadata)
    throw new DecisionRequiredError(
      "pegasus-envs-not-restorable",
      `found no saved envs of ${names}; expected those of every table. The envs (Pegasus's per-table settings) of these tables cannot be restored. ` +
        "To continue with the envs with which their replicas were created, set allowIncompleteMetadata: true on the Pegasus consumer and run pulumi up.",
    );
  log(`no saved envs of ${names}: they keep those with which their replicas were created`);
}

/** @returns how many tables had to be changed */
async function writeSettings(
  client: ZooKeeperClient,
  tables: readonly RebuiltTable[],
  saved: readonly TableSettings[],
): Promise<number> {
  const savedById = new Map(saved.map((settings) => [settings.id, settings]));
  const namesOfLiveTables = new Set(saved.filter((settings) => !settings.isDropped).map(({ name }) => name));
  const writes: Promise<unknown>[] = [];
  for (const table of tables) {
    const restored = JSON.stringify(applySettings(table, savedById.get(table.id), namesOfLiveTables));
    if (restored !== JSON.stringify(table.app))
      writes.push(client.setData(table.path, Buffer.from(restored), table.version));
  }
  await Promise.all(writes);
  return writes.length;
}

/** The saved names of the tables that were live before the recovery. */
type TakenNames = ReadonlySet<string | undefined>;

function applySettings(
  table: RebuiltTable,
  settings: TableSettings | undefined,
  takenNames: TakenNames,
): RebuiltTable["app"] {
  const restored = {
    ...table.app,
    app_name: chooseTableName(table, settings, takenNames),
    envs: settings?.envs ?? table.app.envs,
  };
  if (settings?.atomicIdempotent !== undefined)
    restored.atomic_idempotent = Number(settings.atomicIdempotent);
  return restored;
}

/**
 * If a live table and a dropped table had the same name, a recovery gives the name to the newer table, even if that is the
 * dropped one. So a table that was live gets its saved name back. Any other table keeps its rebuilt name, unless that is
 * taken; it is then renamed to `NAME__ID`, as Pegasus would.
 */
function chooseTableName(
  { id, app }: RebuiltTable,
  settings: TableSettings | undefined,
  takenNames: TakenNames,
): string {
  const wasLiveBefore = settings !== undefined && !settings.isDropped;
  if (wasLiveBefore && settings.name !== undefined) return settings.name;
  return takenNames.has(app.app_name) ? `${app.app_name}__${id}` : app.app_name;
}
