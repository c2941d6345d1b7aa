/**
 * Plans what a Pegasus cluster does before and after its metadata moves. There are two published methods.
 *
 * Method "copy": (bulk copy) → blind → stop the backup metas → stop the primary → (the difference, proof) → edit →
 * start the primary, and the backups right behind it → restore the level. Replica servers go on serving until their lease runs out. So
 * the metas are stopped as briefly as possible, and everything that takes time comes before. The level is set while
 * every meta runs, since the shell may pick any of them. Blind does not stop every write, so nothing counts as copied
 * before the primary has stopped. If a host's boot has started a meta since, we copy again what it wrote.
 *
 * If this program is lost while the metas are stopped, the primary's host starts it again (`meta-service.ts`). So the
 * edit of the primary's file is the switch, and comes last. This needs an ensemble that serves on both sides.
 *
 * Method "recover": stop every meta → wait until every replica server's lease has run out, and meanwhile empty the root
 * and set `hosts_list` and `recover_from_replica_server = true` in one edit (a meta with only one of them would write
 * default tables into an empty root, or end) → start one meta → `recover` → stop it → restore the tables' envs →
 * `false` again → start all. Nothing starts before the leases have run out, since a replica server that still serves by
 * the old metadata ignores the new one, or ends.
 *
 * Replica servers are never touched. Pure: facts come from `observe.ts`, steps are run by `engine/execute.ts`.
 */
import { commandSteps } from "../steps/command";
import type { FenceStages, FenceDirection, RepointDirection } from "../driver";
import { stagesOf, type Stage, type Step } from "../../engine/step";
import { rewriteStep } from "../steps/rewrite";
import { znodesOf } from "./check";
import type { PegasusArgs } from "./args";
import type { MetaFacts, Pegasus, PegasusFacts } from "./observe";
import { checkNoMetaThereSteps } from "./steps/check-no-meta-there";
import { clearRootStep } from "./steps/clear-root";
import { copyAgainStep } from "./steps/copy-again";
import { editConfigSteps, endRecoverySteps } from "./steps/edit-config";
import { ensureMetaIsDownStep } from "./steps/ensure-meta-is-down";
import { verifyHealthyStep } from "./steps/verify-healthy";
import { recordClusterStep } from "./steps/record-cluster";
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
export function preflightPegasus(desired: PegasusArgs, facts: PegasusFacts): Stage[] {
  return stagesOf(
    "prepare",
    facts.metas.map(({ name }) => rewriteStep(name, desired.configPath)),
    tryCanarySteps({ desired, facts }, `canary ${desired.name} before`),
  );
}

export function fencePegasus(
  desired: PegasusArgs,
  facts: PegasusFacts,
  direction: FenceDirection,
): FenceStages {
  const pegasus = { desired, facts };
  const { pause, resume } = desired.writers;
  const pauses = commandSteps(`pause writers of ${desired.name}`, pause, { undo: [...resume].reverse() });
  const [primary, ...backups] = orderOf(facts);
  const comesBack = desired.method === "copy" && direction.toServes;
  return {
    check: stagesOf("prepare", checkNoMetaThereSteps(pegasus, direction)),
    stop: stagesOf(
      "fence",
      ...pauses.map((step) => [step]),
      [recordClusterStep(pegasus, direction)],
      desired.method === "copy" ? [setBlindStep(pegasus, direction)] : [],
      backups.map((meta) => stopMetaStep(pegasus, meta, { ...direction, role: "backup" })),
      comesBack ? unlockBackupsSteps(pegasus, backups, direction) : [],
      primary ? [stopMetaStep(pegasus, primary, { ...direction, role: "primary", comesBack })] : [],
    ),
  };
}

/** Repoints a fenced cluster to `to`, proves that it is healthy there and resumes its writers. */
export function repointPegasus(
  desired: PegasusArgs,
  facts: PegasusFacts,
  direction: RepointDirection,
): Stage[] {
  const pegasus = { desired, facts };
  const [primary, ...backups] = orderOf(facts);
  if (!primary) return [];
  const recover = needsRecovery(pegasus);
  const comesBack = mayBeOutdated(pegasus, direction);
  const znodes = comesBack ? znodesOf(desired, facts) : undefined;
  const downUntil = (meta: MetaFacts) => {
    if (!recover) return startId(primary.name);
    return meta === primary ? startForRecoveryId(meta.name) : stopRecoveredMetaId(primary.name);
  };
  const resumes = commandSteps(`resume writers of ${desired.name}`, [...desired.writers.resume].reverse());
  return [
    ...stagesOf(
      "repoint",
      facts.metas.map((meta) =>
        ensureMetaIsDownStep(pegasus, meta, {
          ...direction,
          until: downUntil(meta),
          comesBack: comesBack && meta === primary,
        }),
      ),
      znodes ? [copyAgainStep(pegasus, { ...direction, ...znodes })] : [],
      ...(recover ? rebuildSteps(pegasus, primary, direction) : switchSteps(pegasus, primary, direction)),
      [
        startPrimaryStep(pegasus, primary, direction),
        ...backups.map((meta) => startBackupStep(pegasus, meta, { ...direction, primary })),
      ],
      [restoreLevelStep(pegasus)],
      [verifyHealthyStep(pegasus, direction)],
      tryCanarySteps(pegasus, `canary ${desired.name}`),
    ),
    ...stagesOf("release", ...resumes.map((step) => [step])),
  ];
}

/**
 * Edits the files. If the primary comes back by itself, its file is edited only once no other meta can work with the
 * ensemble that is left. Steps in the same list run at the same time.
 */
function switchSteps(pegasus: Pegasus, primary: MetaFacts, direction: RepointDirection): Step[][] {
  const edits = editConfigSteps(pegasus, { ...direction, recover: false });
  if (!mayBeOutdated(pegasus, direction)) return [edits];
  return [
    edits.filter(({ host }) => host !== primary.name),
    pegasus.facts.metas.map((meta) =>
      stayedDownStep(pegasus, meta, { edited: meta !== primary, comesBack: meta === primary }),
    ),
    edits.filter(({ host }) => host === primary.name),
    [stayedDownStep(pegasus, primary, { edited: true, comesBack: true })],
  ];
}

/** Steps in the same list run at the same time. */
function rebuildSteps(pegasus: Pegasus, primary: MetaFacts, direction: RepointDirection): Step[][] {
  return [
    [
      saveTableSettingsStep(pegasus, direction),
      clearRootStep(pegasus, direction),
      ...editConfigSteps(pegasus, { ...direction, recover: true }),
      waitForLeasesStep(pegasus),
    ],
    [startForRecoveryStep(pegasus, primary, { ...direction, recovered: stopRecoveredMetaId(primary.name) })],
    [recoverMetadataStep(pegasus, primary)],
    [stopRecoveredMetaStep(pegasus, primary, direction)],
    [restoreTableSettingsStep(pegasus, direction)],
    endRecoverySteps(pegasus, direction),
  ];
}

/** If no meta ever led on the side that is left, the other side's metadata is still valid and needs no recovery. */
function needsRecovery({ desired, facts }: Pegasus): boolean {
  return desired.method === "recover" && facts.leftHasNewest;
}

/**
 * Whether the copy may be outdated because a meta was started after it. This may even be a meta that never led on the
 * side that is left, since its file may be half edited. A recovery only uses what the replica servers hold.
 */
function mayBeOutdated({ desired }: Pegasus, { leftServes }: RepointDirection): boolean {
  return desired.method === "copy" && leftServes;
}

/** The metas, beginning with the one that leads or led. */
function orderOf(facts: PegasusFacts): MetaFacts[] {
  const primary =
    facts.cluster?.primary ?? facts.metas.find((meta) => meta.isComingBack)?.name ?? facts.record?.primary;
  return [...facts.metas].sort((a, b) => Number(b.name === primary) - Number(a.name === primary));
}
