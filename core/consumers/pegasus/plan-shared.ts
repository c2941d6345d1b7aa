/**
 * The parts that Pegasus's plans share (`plan.ts`): the order of the meta servers ("metas"), and the stages that stop
 * and start all of them. A `Step[][]` is a list of stages, each with its concurrent steps. Pure.
 */
import { buildStages, type Stage, type Step } from "../../engine/step";
import type { MetaFacts, PegasusFacts, PegasusMove } from "./facts";
import { canCopyBeOutdated } from "./method";
import { restoreLevelStep } from "./steps/restore-level";
import { startBackupStep, startPrimaryStep } from "./steps/start-meta";
import { stopBackupStep, stopPrimaryStep } from "./steps/stop-meta";
import { unlockBackupsSteps } from "./steps/unlock-backups";
import { verifyHealthyStep } from "./steps/verify-healthy";

/**
 * Returns the metas with the primary first. The primary is the current leader. If no meta runs, it is the one whose host
 * is about to restart it, or else the last recorded leader.
 */
export function sortPrimaryFirst(facts: PegasusFacts): MetaFacts[] {
  const primary =
    facts.cluster?.primary ?? facts.metas.find((meta) => meta.isComingBack)?.name ?? facts.record?.primary;
  return [
    ...facts.metas.filter(({ name }) => name === primary),
    ...facts.metas.filter(({ name }) => name !== primary),
  ];
}

/** Stops the backups and then the primary, so that no backup becomes the leader. */
export function planMetaStops(pegasus: PegasusMove): Step[][] {
  const [primary, ...backups] = sortPrimaryFirst(pegasus.facts);
  // If this program dies, the primary's host can start the primary again, so that the cluster keeps serving. That is safe
  // only in a copy between two serving ensembles, where the next run can repeat a copy that the primary has outdated.
  const autoRestarts = canCopyBeOutdated(pegasus);

  const stages: Step[][] = [backups.map((meta) => stopBackupStep(pegasus, meta))];
  // The stopped backups stay in the queue for the leader's lock until their sessions expire. A restarted primary would
  // have to wait behind them, so they are removed from that queue.
  if (autoRestarts) stages.push(unlockBackupsSteps(pegasus, backups));
  if (primary) stages.push([stopPrimaryStep(pegasus, primary, { autoRestarts })]);
  return stages;
}

/** The end of a repointing, once the destination has the metadata and every config.ini is edited. */
export function planStartAndVerify(
  pegasus: PegasusMove,
  primary: MetaFacts,
  backups: readonly MetaFacts[],
): Stage[] {
  return buildStages(
    "repoint",
    [startPrimaryStep(pegasus, primary), ...backups.map((meta) => startBackupStep(pegasus, meta, primary))],
    [restoreLevelStep(pegasus)],
    [verifyHealthyStep(pegasus, primary)],
  );
}
