/**
 * Keeps the saved settings ("envs") of Pegasus's tables in step with the record of the cluster, for the step in
 * `record-cluster.ts`. They are stored apart from the record, in a file on each meta server's host
 * (`../table-settings.ts`). That file is either replaced with the leader's answer, or marked as outdated.
 */
import { MigrationError } from "../../../engine/errors";
import type { ClusterState } from "../facts";
import type { ClusterRecord } from "../record";
import { loadSettings, observeSettings, saveSettings } from "../table-settings";
import { getSettingsLocation, getShellLocation, type Context } from "./context";

interface SettingsOptions {
  /** Whether a failed query refuses the move. Otherwise it only makes the saved settings outdated. */
  readonly areRequired: boolean;
  /** The record of an earlier move that has stopped the meta servers, and has not finished. */
  readonly unfinishedMove: ClusterRecord | undefined;
}

/** Saves the table settings that the leading meta server reports. */
export async function recordTableSettings(
  context: Context,
  cluster: ClusterState,
  { areRequired, unfinishedMove }: SettingsOptions,
): Promise<void> {
  if (mustKeepSavedSettings(unfinishedMove)) return;
  const { runtime } = context;
  const report = await observeSettings(runtime, getShellLocation(context), cluster.apps);
  if (report.ok)
    return saveSettings(runtime, getSettingsLocation(context), { isCurrent: true, tables: report.tables });
  if (areRequired)
    throw new MigrationError(
      "pegasus-envs-unknown",
      `${report.reason}. The envs must be known before the metas stop. Check that Pegasus's shell can read the tables' envs, and run the same command again.`,
    );
  await markSavedSettingsOutdated(context, unfinishedMove);
}

/** Notes that the table settings could not be queried, so that those of an earlier move may be out of date. */
export async function markSavedSettingsOutdated(
  context: Context,
  unfinishedMove: ClusterRecord | undefined,
): Promise<void> {
  if (mustKeepSavedSettings(unfinishedMove)) return;
  const location = getSettingsLocation(context);
  const saved = await loadSettings(context.runtime, location);
  if (saved) await saveSettings(context.runtime, location, { ...saved, isCurrent: false });
}

/**
 * True after an unfinished move that rebuilds the metadata from the replica servers instead of copying it (`recovers`).
 * The rebuilt tables then have the stale envs of their replicas, and saving those would overwrite the only correct copy.
 */
function mustKeepSavedSettings(unfinishedMove: ClusterRecord | undefined): boolean {
  return unfinishedMove?.recovers === true;
}
