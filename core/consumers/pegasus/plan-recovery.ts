/**
 * Plans `method: recover`, Pegasus's published procedure in which a meta server ("meta") rebuilds the metadata on the
 * destination from what the replica servers hold. Nothing is copied. Pure.
 *
 * 1. Wait until the replica servers know of every recent change to a table. Record the cluster, and stop every meta.
 * 2. Rebuild the metadata, as `planRebuild` lists.
 * 3. Start the primary and the backups, restore the meta level, and verify the cluster.
 *
 * A recovery that fails before it has written a table is undone together with its move (`old-metadata.ts`).
 */
import { buildStages, type Stage, type Step } from "../../engine/step";
import type { MetaFacts, PegasusFacts, PegasusMove } from "./facts";
import { planMetaStops, planStartAndVerify, sortPrimaryFirst } from "./plan-shared";
import { checkNoMetaOnDestinationSteps } from "./steps/check-no-meta-on-destination";
import { clearRootStep } from "./steps/clear-root";
import { beginRecoveryEditStep, editConfigStep, endRecoveryEditStep } from "./steps/edit-config";
import { ensureMetaIsDownStep } from "./steps/ensure-meta-is-down";
import { recordClusterStep } from "./steps/record-cluster";
import { recoverMetadataStep } from "./steps/recover-metadata";
import { restoreTableSettingsStep } from "./steps/restore-settings";
import { saveTableSettingsStep } from "./steps/save-settings";
import { getStartForRecoveryStepId, getStartStepId, startForRecoveryStep } from "./steps/start-meta";
import { getStopRecoveredMetaStepId, stopRecoveredMetaStep } from "./steps/stop-meta";
import { tryReadsStep } from "./steps/try-reads";
import { waitForLeasesStep } from "./steps/wait-for-leases";
import { waitForTableSyncStep } from "./steps/wait-for-table-sync";

/** Step 1. */
export function planFenceForRecovery(pegasus: PegasusMove): Stage[] {
  return [
    ...buildStages(
      "prepare",
      checkNoMetaOnDestinationSteps(pegasus),
      [tryReadsStep(pegasus)],
      [waitForTableSyncStep(pegasus)],
    ),
    ...buildStages("fence", [recordClusterStep(pegasus)], ...planMetaStops(pegasus)),
  ];
}

/** Steps 2 and 3. */
export function planRepointByRecovery(pegasus: PegasusMove): Stage[] {
  const [primary, ...backups] = sortPrimaryFirst(pegasus.facts);
  if (!primary) return [];
  const preparation = hasDestinationValidMetadata(pegasus.facts)
    ? planReturnToValidMetadata(pegasus, primary)
    : planRebuild(pegasus, primary);
  return [...buildStages("repoint", ...preparation), ...planStartAndVerify(pegasus, primary, backups)];
}

/**
 * Suppose that a migration has stopped the metas, and is rolled back before any meta has led on the target. The source,
 * which is the rollback's destination, then still has the newest metadata. That is valid, unless it was damaged to
 * begin with.
 */
function hasDestinationValidMetadata({ originHasNewest, record }: PegasusFacts): boolean {
  // The origin is the ensemble that the metas leave.
  const destinationHasNewest = !originHasNewest;
  return destinationHasNewest && record?.isDamaged !== true;
}

/** Nothing has to be rebuilt, so only the files are edited. */
function planReturnToValidMetadata(pegasus: PegasusMove, primary: MetaFacts): Step[][] {
  const { metas } = pegasus.facts;
  const staysDownUntil = getStartStepId(primary.name);
  return [
    metas.map((meta) => ensureMetaIsDownStep(pegasus, meta, { staysDownUntil, autoRestarts: false })),
    metas.map((meta) => editConfigStep(pegasus, meta)),
  ];
}

function planRebuild(pegasus: PegasusMove, primary: MetaFacts): Step[][] {
  const { metas } = pegasus.facts;
  return [
    metas.map((meta) => planStayingDown(pegasus, meta, primary)),

    // Prepare while the replica servers' leases run out. No meta may start before then, because a replica server that
    // still serves from the old metadata ignores the new metadata, or exits. One edit sets both `hosts_list` and the flag
    // `recover_from_replica_server`, because a meta with only one of the two would create default tables, or exit.
    [
      saveTableSettingsStep(pegasus),
      clearRootStep(pegasus),
      ...metas.map((meta) => beginRecoveryEditStep(pegasus, meta)),
      waitForLeasesStep(pegasus),
    ],

    // Let the primary alone rebuild the metadata. A resumed run checks that the primary still runs, until the step that
    // stops it.
    [startForRecoveryStep(pegasus, primary, { runsUntil: getStopRecoveredMetaStepId(primary.name) })],
    [recoverMetadataStep(pegasus, primary)],
    [stopRecoveredMetaStep(pegasus, primary)],

    // The replica servers do not know the tables' current settings, so write those back. Then switch the flag off.
    [restoreTableSettingsStep(pegasus)],
    metas.map((meta) => endRecoveryEditStep(pegasus, meta)),
  ];
}

/**
 * The primary must stay down until it is started for the recovery. A backup must stay down for longer, until the
 * primary has finished the recovery and is stopped again. Up to that step, a resumed run checks again that the meta is
 * down.
 */
function planStayingDown(pegasus: PegasusMove, meta: MetaFacts, primary: MetaFacts): Step {
  const startForRecoveryStepId = getStartForRecoveryStepId(primary.name);
  const stopAfterRecoveryStepId = getStopRecoveredMetaStepId(primary.name);
  const staysDownUntil = meta === primary ? startForRecoveryStepId : stopAfterRecoveryStepId;
  return ensureMetaIsDownStep(pegasus, meta, { staysDownUntil, autoRestarts: false });
}
