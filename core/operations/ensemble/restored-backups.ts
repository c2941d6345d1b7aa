/**
 * Finds out whether a managed ensemble has already restored the backup in `restoreFrom`. That argument may stay in the
 * configuration, and restoring the backup again at the next update would lose every write since. Changes nothing.
 */
import type { Run } from "../../engine/journal";
import { getRestoreId, type RestoreFrom } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { exchangeOlderData } from "../../zookeeper/steps/older-data/exchange";
import { stageOlderData } from "../../zookeeper/steps/older-data/stage";
import type { KnownInstallation } from "./change-options";
import { hasQuorumInEpoch } from "./interrupted-restart";
import { readRuns } from "./read-runs";

/**
 * The journal on the hosts decides. Pulumi's state is less reliable, because in a preview it may name the backup of an update
 * that has failed. It is used only if the hosts were rebuilt, and so have lost the journal.
 */
export async function wasBackupRestored(
  runtime: RuntimeContext,
  backup: RestoreFrom,
  installation: KnownInstallation,
): Promise<boolean> {
  const backupId = getRestoreId(backup);
  const runs = await readRuns(runtime);
  const hasJournalOfInstallation = runs.some(({ plan }) => plan.operation.kind === "install");
  if (!hasJournalOfInstallation) return installation.restored === backupId;

  for (const run of runs) {
    if (recordsEarlierRestore(run, backupId)) return true;
    if (await hasPerformedRestore(runtime, run, backupId)) return true;
  }
  return false;
}

/** Each change after a restore records the backup's id again, for as long as `restoreFrom` names that backup. */
function recordsEarlierRestore({ plan: { operation } }: Run, backupId: string): boolean {
  return operation.kind === "install" && operation.restored === backupId;
}

/** Whether the run is a restore of this backup that has finished, or has got far enough for a quorum to have served the backup. */
async function hasPerformedRestore(runtime: RuntimeContext, run: Run, backupId: string): Promise<boolean> {
  const restart = stageOlderData.findParams(run.plan);
  if (restart?.restores !== backupId) return false;
  // If this run never began to put the backup in place, a quorum in its epoch can only be the work of a later restart.
  const hasBegunExchange = run.begunSteps.some(({ kind }) => kind === exchangeOlderData.kind);
  if (!hasBegunExchange) return false;
  return run.outcome === "done" || hasQuorumInEpoch(runtime, restart);
}
