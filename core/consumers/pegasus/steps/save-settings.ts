/**
 * A step of `method: recover`: saves the settings of Pegasus's tables, which are their names and per-table options
 * ("envs"), so that `restore-settings.ts` can write them into the rebuilt tables. It merges two sources:
 *
 * - The ensemble being left. With every meta server down, its settings are final, and include dropped tables and changes
 *   made after the cluster was recorded.
 * - The file into which the settings were last saved (`../table-settings.ts`), as a fallback. It is *current* if the
 *   leading meta server reported them just before it stopped, and outdated if they are from an earlier move.
 *
 * This step is also the last check of what the recovery would lose.
 */
import { DecisionRequiredError } from "../../../engine/advice";
import type { Step } from "../../../engine/step";
import { readEditedFile } from "../../../journal/edited-file";
import { listServerNames } from "../../../zookeeper/server/ensemble";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { readLockPath } from "../config";
import type { PegasusMove } from "../facts";
import { findResurrectedTables, observeMetadata, type Metadata } from "../metadata";
import { loadSettings, saveSettings, type SavedSettings, type TableSettings } from "../table-settings";
import { getMetadataRoot, getSettingsLocation, type Context } from "./context";
import { definePegasusStep } from "./define";
import { recordedParams, toParamsWithClusterRecord } from "./params";

type SaveContext = Context<typeof recordedParams>;

export function saveTableSettingsStep(pegasus: PegasusMove): Step {
  const id = `save settings of ${pegasus.consumer.name}`;
  return saveTableSettings.step(pegasus, {
    id,
    host: pegasus.facts.metas[0]?.name,
    params: toParamsWithClusterRecord(pegasus),
  });
}

export const saveTableSettings = definePegasusStep({
  kind: "pg.saveSettings",
  role: "copy",
  params: recordedParams,
  describe: () => ({ action: "save each table's envs from the abandoned ensemble" }),
  observe: createAlwaysApplyObserver("saved", "not saved by this process"),
  async apply(context) {
    const { consumer, runtime, log } = context;
    const { fromEnsemble, fromFile } = await readSources(context);
    const lost = describeLosses(context, { fromEnsemble, fromFile });
    if (lost.length > 0 && !consumer.allowIncompleteMetadata) throw createWouldLoseError(consumer.name, lost);

    if (fromEnsemble.tables.length === 0) log(formatEnvsFallbackMessage(fromFile));
    const tables = mergeTableSettings({ fromEnsemble, fromFile });
    // Even settings from an outdated file count as current from now on, because they are what the rebuilt tables will get,
    // and so what the verification must find.
    await saveSettings(runtime, getSettingsLocation(context), { isCurrent: true, tables });
    return { tables: tables.length, fromEnsemble: fromEnsemble.tables.length, lost };
  },
});

interface Sources {
  readonly fromEnsemble: EnsembleMetadata;
  /** Undefined if no settings were ever saved. */
  readonly fromFile: SavedSettings | undefined;
}

type EnsembleMetadata = Pick<Metadata, "tables" | "lost">;
const NO_METADATA: EnsembleMetadata = { tables: [], lost: [] };

async function readSources(context: SaveContext): Promise<Sources> {
  const { consumer, host, runtime } = context;
  const root = getMetadataRoot(context);
  const config = await readEditedFile(
    { host, path: consumer.configPath, migration: runtime.migration },
    "the meta server's config.ini",
  );
  // Damaged metadata is never read. It may be an old backup, or hold default tables whose ids belong to real tables.
  const isDamaged = context.params.record?.isDamaged;
  const [metadata, fromFile] = await Promise.all([
    isDamaged ? undefined : observeMetadata(context.from, { root, lock: readLockPath(config, root) }),
    loadSettings(runtime, getSettingsLocation(context)),
  ]);
  // The metadata is also undefined if no server of the ensemble can be read.
  return { fromEnsemble: metadata ?? NO_METADATA, fromFile };
}

/** Each entry completes the sentence "a recovery would lose …". */
function describeLosses({ from }: SaveContext, { fromEnsemble, fromFile }: Sources): string[] {
  const losses = [
    // What the replica servers do not know, such as `2 backup policies: daily, weekly`.
    ...fromEnsemble.lost,
    // A recovery brings dropped tables back, which loses `the deletion of the table t3 (3), which would come back`.
    ...findResurrectedTables(fromEnsemble.tables),
  ];
  const areEnvsKnown = fromEnsemble.tables.length > 0 || fromFile?.isCurrent === true;
  if (!areEnvsKnown)
    losses.push(
      `envs that are unknown, since neither a meta server nor ${listServerNames(from).join(", ")} reported them`,
    );
  return losses;
}

function createWouldLoseError(consumer: string, lost: readonly string[]): DecisionRequiredError {
  return new DecisionRequiredError(
    "pegasus-recovery-would-lose-at-fence",
    `a recovery would lose ${lost.join("; ")}. ` +
      "With method: recover, Pegasus rebuilds its metadata from the replica servers, which do not hold this. " +
      `To continue without it, set allowIncompleteMetadata: true on the consumer ${consumer} and run pulumi up.`,
  );
}

/** If both sources have a table, the ensemble's settings win. */
function mergeTableSettings({ fromEnsemble, fromFile }: Sources): TableSettings[] {
  const candidates = [...selectUsableSettings(fromFile), ...fromEnsemble.tables];
  const tablesById = new Map(candidates.map((table) => [table.id, table]));
  return [...tablesById.values()];
}

/**
 * From an outdated file, keeps only the envs of live tables, because the replicas have newer names and a dropped
 * table's id may be reused.
 */
function selectUsableSettings(fromFile: SavedSettings | undefined): TableSettings[] {
  if (!fromFile) return [];
  if (fromFile.isCurrent) return fromFile.tables;
  return fromFile.tables
    .filter(({ isDropped }) => !isDropped)
    .map(({ id, isDropped, envs }) => ({ id, isDropped, envs }));
}

function formatEnvsFallbackMessage(fromFile: SavedSettings | undefined): string {
  const finding = "the abandoned ensemble has no usable envs";
  if (!fromFile) return `${finding}: tables get those with which their replicas were created`;
  return `${finding}: tables get those ${fromFile.isCurrent ? "from before the metas stopped" : "of the last move"}`;
}
