/**
 * Plans `method: copy`, Pegasus's published procedure in which the meta servers ("metas") are stopped while their
 * metadata is copied. Replica servers keep serving until their leases expire, so all slow work, including most of the
 * copy, is done before the metas stop. Pure.
 *
 * 1. Record the cluster, and set its meta level to `blind`, which forbids most changes to the metadata. This is done
 *    while every meta runs, because Pegasus's shell may pick any of them.
 * 2. Stop the backups, and then the primary. Only now is the metadata final.
 * 3. The move copies what has changed, and verifies the copy. That is not planned here.
 * 4. Make sure that the metas are still stopped, and edit each config.ini.
 * 5. Start the primary and the backups, restore the level, and verify the cluster.
 */
import { buildStages, type Stage, type Step } from "../../engine/step";
import type { MetaFacts, PegasusMove } from "./facts";
import { canCopyBeOutdated } from "./method";
import { planMetaStops, planStartAndVerify, sortPrimaryFirst } from "./plan-shared";
import { checkNoMetaOnDestinationSteps } from "./steps/check-no-meta-on-destination";
import { copyAgainStep } from "./steps/copy-again";
import { editConfigStep } from "./steps/edit-config";
import { ensureMetaIsDownStep } from "./steps/ensure-meta-is-down";
import { recordClusterStep } from "./steps/record-cluster";
import { recordTablesAgainStep } from "./steps/record-tables-again";
import { setBlindStep } from "./steps/set-blind";
import { getStartStepId } from "./steps/start-meta";
import { stayedDownStep } from "./steps/stayed-down";
import { tryReadsStep } from "./steps/try-reads";
import { getClusterZnodes } from "./znodes";

/** Steps 1 and 2. */
export function planFenceForCopy(pegasus: PegasusMove): Stage[] {
  return [
    ...buildStages("prepare", checkNoMetaOnDestinationSteps(pegasus), [tryReadsStep(pegasus)]),
    ...buildStages("fence", [recordClusterStep(pegasus)], [setBlindStep(pegasus)], ...planMetaStops(pegasus)),
  ];
}

/** Steps 4 and 5. */
export function planRepointAfterCopy(pegasus: PegasusMove): Stage[] {
  const [primary, ...backups] = sortPrimaryFirst(pegasus.facts);
  if (!primary) return [];
  const edits = canCopyBeOutdated(pegasus)
    ? planEditsWhileOriginServes(pegasus, primary, backups)
    : planEditsAfterOriginStopped(pegasus, primary);
  return [...buildStages("repoint", ...edits), ...planStartAndVerify(pegasus, primary, backups)];
}

/** A whole-ensemble move has stopped the ensemble that the metas leave, so the copy is final. */
function planEditsAfterOriginStopped(pegasus: PegasusMove, primary: MetaFacts): Step[][] {
  const { metas } = pegasus.facts;
  const staysDownUntil = getStartStepId(primary.name);
  return [
    metas.map((meta) => ensureMetaIsDownStep(pegasus, meta, { staysDownUntil, autoRestarts: false })),
    // The tables are recorded in the same stage as the edits, because each extra stage uses up the replica servers' lease.
    [recordTablesAgainStep(pegasus), ...metas.map((meta) => editConfigStep(pegasus, meta))],
  ];
}

/**
 * After a partial move, the ensemble that the metas leave still serves. A meta that starts with its old file would change
 * the metadata there, and make the copy stale. A reboot can cause that. So can the *auto-restart*, in which the primary's
 * host starts the primary if this program dies (`meta-service.ts`).
 *
 * The primary's file decides on which ensemble an auto-restart continues. That file is therefore edited last, once the
 * copy is known to be current and no backup can use the old ensemble any more.
 */
function planEditsWhileOriginServes(
  pegasus: PegasusMove,
  primary: MetaFacts,
  backups: readonly MetaFacts[],
): Step[][] {
  const { consumer, facts } = pegasus;
  const staysDownUntil = getStartStepId(primary.name);
  // The znodes are unknown in an offline plan, which has not read config.ini.
  const znodes = getClusterZnodes(consumer, facts);
  return [
    // Stop any meta that has been started since the move, and then copy and record what it has written.
    facts.metas.map((meta) =>
      ensureMetaIsDownStep(pegasus, meta, { staysDownUntil, autoRestarts: meta === primary }),
    ),
    znodes ? [copyAgainStep(pegasus, znodes)] : [],

    // Edit the backups' files, and check that no meta has started since that last copy.
    [recordTablesAgainStep(pegasus), ...backups.map((meta) => editConfigStep(pegasus, meta))],
    facts.metas.map((meta) =>
      stayedDownStep(pegasus, meta, { isFileEdited: meta !== primary, autoRestarts: meta === primary }),
    ),

    // Edit the primary's file. Check the primary once more, because it may have started with the old file just before.
    [editConfigStep(pegasus, primary)],
    [stayedDownStep(pegasus, primary, { isFileEdited: true, autoRestarts: true })],
  ];
}
