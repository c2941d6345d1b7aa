/**
 * Plans what a Pegasus cluster does before and after its metadata moves. There are two published methods.
 *
 * Method "copy": (bulk copy) → blind → stop the backup metas → stop the primary → (the difference, verification) → edit →
 * start the primary, and the backups right behind it → restore the level. Replica servers go on serving until their lease runs out. So
 * the metas are stopped as briefly as possible, and everything that takes time comes before. The level is set while
 * every meta runs, since the shell may pick any of them. Blind does not stop every write, so nothing counts as copied
 * before the primary has stopped. If a host's boot has started a meta since, we copy again what it wrote.
 *
 * If this program is lost while the metas are stopped, the primary's host starts it again (`meta-service.ts`). So the
 * edit of the primary's file is the cutover, and comes last. This needs an ensemble that serves on both sides.
 *
 * Method "recover": stop every meta → wait until every replica server's lease has run out, and meanwhile empty the root
 * and set `hosts_list` and `recover_from_replica_server = true` in one edit (a meta with only one of them would write
 * default tables into an empty root, or end) → start one meta → `recover` → stop it → restore the tables' envs →
 * `false` again → start all. Nothing starts before the leases have run out, since a replica server that still serves by
 * the old metadata ignores the new one, or ends.
 *
 * Replica servers are never touched. Pure: facts come from `observe.ts`, steps are run by `engine/execute.ts`.
 */
import { movesAll } from "../../engine/route";
import { stagesOf, type Stage, type Step } from "../../engine/step";
import { znodesOf } from "./check";
import type { MetaFacts, Pegasus, PegasusFacts } from "./observe";
import { checkNoMetaThereSteps } from "./steps/check-no-meta-there";
import { clearRootStep } from "./steps/clear-root";
import { copyAgainStep } from "./steps/copy-again";
import { editConfigSteps, endRecoverySteps, trialWrite } from "./steps/edit-config";
import { ensureMetaIsDownStep } from "./steps/ensure-meta-is-down";
import { verifyHealthyStep } from "./steps/verify-healthy";
import { recordClusterStep } from "./steps/record-cluster";
import { recordTablesAgainStep } from "./steps/record-tables-again";
import { recoverMetadataStep } from "./steps/recover-metadata";
import { restoreLevelStep } from "./steps/restore-level";
import { restoreTableSettingsStep } from "./steps/restore-settings";
import { saveTableSettingsStep } from "./steps/save-settings";
import { setBlindStep } from "./steps/set-blind";
import {
  startBackupStep,
  startForRecoveryId,
  startForRecoveryStep,
  startId,
  startPrimaryStep,
} from "./steps/start-meta";
import { stayedDownStep } from "./steps/stayed-down";
import { stopMetaStep, stopRecoveredMetaId, stopRecoveredMetaStep } from "./steps/stop-meta";
import { tryCanarySteps } from "./steps/try-canary";
import { unlockBackupsSteps } from "./steps/unlock-backups";
import { waitForLeasesStep } from "./steps/wait-for-leases";

/** Tries to edit each file, and runs the canary on the present ensemble. If this fails, the move has not begun. */
export function planPreflight(pegasus: Pegasus): Stage[] {
  const { consumer, facts } = pegasus;
  return stagesOf(
    "prepare",
    facts.metas.map(({ name }) =>
      trialWrite.step(pegasus, { id: `try ${name}:${consumer.configPath}`, host: name, params: {} }),
    ),
    tryCanarySteps(pegasus, `canary ${consumer.name} before`),
  );
}

export function planFence(pegasus: Pegasus): Stage[] {
  const { consumer, facts, route } = pegasus;
  const [primary, ...backups] = orderOf(facts);
  const comesBack = consumer.method === "copy" && !movesAll(route);
  return [
    ...stagesOf("prepare", checkNoMetaThereSteps(pegasus)),
    ...stagesOf(
      "fence",
      [recordClusterStep(pegasus)],
      consumer.method === "copy" ? [setBlindStep(pegasus)] : [],
      backups.map((meta) => stopMetaStep(pegasus, meta, { which: "backup" })),
      comesBack ? unlockBackupsSteps(pegasus, backups) : [],
      primary ? [stopMetaStep(pegasus, primary, { which: "primary", comesBack })] : [],
    ),
  ];
}

/** Repoints a fenced cluster to `to`, and verifies that it is healthy there. */
export function planRepoint(pegasus: Pegasus): Stage[] {
  const { consumer, facts } = pegasus;
  const [primary, ...backups] = orderOf(facts);
  if (!primary) return [];
  const recover = needsRecovery(pegasus);
  const comesBack = mayBeOutdated(pegasus);
  const znodes = comesBack ? znodesOf(consumer, facts) : undefined;
  const downUntil = (meta: MetaFacts) => {
    if (!recover) return startId(primary.name);
    return meta === primary ? startForRecoveryId(meta.name) : stopRecoveredMetaId(primary.name);
  };
  return stagesOf(
    "repoint",
    facts.metas.map((meta) =>
      ensureMetaIsDownStep(pegasus, meta, {
        until: downUntil(meta),
        comesBack: comesBack && meta === primary,
      }),
    ),
    znodes ? [copyAgainStep(pegasus, znodes)] : [],
    ...(recover ? rebuildSteps(pegasus, primary) : cutoverSteps(pegasus, primary)),
    [startPrimaryStep(pegasus, primary), ...backups.map((meta) => startBackupStep(pegasus, meta, primary))],
    [restoreLevelStep(pegasus)],
    [verifyHealthyStep(pegasus)],
    tryCanarySteps(pegasus, `canary ${consumer.name}`),
  );
}

/**
 * Edits the files. If the primary comes back by itself, its file is edited only once no other meta can work with the
 * ensemble that is left. Steps in the same list run at the same time.
 */
function cutoverSteps(pegasus: Pegasus, primary: MetaFacts): Step[][] {
  const edits = editConfigSteps(pegasus, { recover: false });
  // Shares a stage with the first edits, because every further stage uses up some of the replica servers' lease.
  const record = pegasus.consumer.method === "copy" ? [recordTablesAgainStep(pegasus)] : [];
  if (!mayBeOutdated(pegasus)) return [[...record, ...edits]];
  return [
    [...record, ...edits.filter(({ host }) => host !== primary.name)],
    pegasus.facts.metas.map((meta) =>
      stayedDownStep(pegasus, meta, { edited: meta !== primary, comesBack: meta === primary }),
    ),
    edits.filter(({ host }) => host === primary.name),
    [stayedDownStep(pegasus, primary, { edited: true, comesBack: true })],
  ];
}

/** Steps in the same list run at the same time. */
function rebuildSteps(pegasus: Pegasus, primary: MetaFacts): Step[][] {
  return [
    [
      saveTableSettingsStep(pegasus),
      clearRootStep(pegasus),
      ...editConfigSteps(pegasus, { recover: true }),
      waitForLeasesStep(pegasus),
    ],
    [startForRecoveryStep(pegasus, primary, stopRecoveredMetaId(primary.name))],
    [recoverMetadataStep(pegasus, primary)],
    [stopRecoveredMetaStep(pegasus, primary)],
    [restoreTableSettingsStep(pegasus)],
    endRecoverySteps(pegasus),
  ];
}

/** If no meta ever led on the side that is left, the other side's metadata is still valid and needs no recovery. */
function needsRecovery({ consumer, facts }: Pegasus): boolean {
  return consumer.method === "recover" && facts.leftHasNewest;
}

/**
 * Whether the copy may be outdated because a meta was started after it. This may even be a meta that never led on the
 * side that is left, since its file may be half edited. A recovery only uses what the replica servers hold.
 */
function mayBeOutdated({ consumer, route }: Pegasus): boolean {
  return consumer.method === "copy" && route.fromKeepsServing;
}

/** The metas, beginning with the one that leads or led. */
function orderOf(facts: PegasusFacts): MetaFacts[] {
  const primary =
    facts.cluster?.primary ?? facts.metas.find((meta) => meta.isComingBack)?.name ?? facts.record?.primary;
  return [...facts.metas].sort((a, b) => Number(b.name === primary) - Number(a.name === primary));
}
