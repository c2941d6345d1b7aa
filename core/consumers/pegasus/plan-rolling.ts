/**
 * Plans a rolling restart of Pegasus's meta servers ("metas"). It is used once the metadata is on the destination while
 * the metas still run, normally after a cutover that forwards the old addresses. Pure.
 *
 * 1. Record the cluster's tables, and which of them can be read.
 * 2. Edit config.ini and restart the meta, on one backup after the other, and on the primary last.
 * 3. Verify that the cluster serves.
 *
 * The old and the new `hosts_list` lead to the same ensemble, so all metas share one queue for the leader's lock, and the
 * sequence can be abandoned at any point.
 */
import { buildStages, type Stage, type Step } from "../../engine/step";
import type { MetaFacts, PegasusMove } from "./facts";
import { sortPrimaryFirst } from "./plan-shared";
import { editConfigStep } from "./steps/edit-config";
import { recordClusterStep } from "./steps/record-cluster";
import { restartMetaStep } from "./steps/restart-meta";
import { tryReadsStep } from "./steps/try-reads";
import { verifyServingStep } from "./steps/verify-healthy";

/** The move stops no meta. The cluster is still recorded, because a later rollback may find no meta to ask. */
export function planRecordBeforeRolling(pegasus: PegasusMove): Stage[] {
  return buildStages("prepare", [recordClusterStep(pegasus)]);
}

export function planRollingRestart(pegasus: PegasusMove): Stage[] {
  const { facts } = pegasus;
  const stages: Step[][] = [];

  // Record again, because the cluster may have served for days since the cutover, or been declared only afterwards.
  // That needs either a leader that answers, or an earlier record to reuse.
  const canRecord = facts.obtainedFrom !== "no leader" || facts.record !== undefined;
  if (canRecord)
    stages.push([tryReadsStep(pegasus)], [recordClusterStep(pegasus, { toleratesIllHealth: true })]);

  for (const meta of listMetasToRestart(pegasus))
    stages.push([editConfigStep(pegasus, meta)], [restartMetaStep(pegasus, meta)]);

  stages.push([verifyServingStep(pegasus)]);
  return buildStages("repoint", ...stages);
}

function listMetasToRestart({ facts, staleHosts }: PegasusMove): MetaFacts[] {
  const [primary, ...backups] = sortPrimaryFirst(facts);
  if (!primary) return [];
  const primaryLast = [...backups, primary];
  // A repair restarts only the metas whose file names the abandoned ensemble.
  return staleHosts ? primaryLast.filter(({ name }) => staleHosts.includes(name)) : primaryLast;
}
