/**
 * Plans what a Pegasus cluster does before its metadata moves (`planFence`) and afterwards (`planRepoint`). Only its
 * meta servers ("metas") use ZooKeeper, so its replica servers are never touched. There are three procedures, each in a
 * file of its own:
 *
 * | file               | the metas                   | their metadata                                 |
 * | ------------------ | --------------------------- | ---------------------------------------------- |
 * | `plan-rolling.ts`  | are restarted one at a time | has already moved, while they kept running     |
 * | `plan-copy.ts`     | are all stopped             | is copied by the move                          |
 * | `plan-recovery.ts` | are all stopped             | is rebuilt by Pegasus from its replica servers |
 *
 * Pure: facts come from `observe.ts`, and `engine/execute.ts` runs the steps.
 */
import { buildStages, type Stage } from "../../engine/step";
import type { PegasusMove } from "./facts";
import { restartsOneAtATime } from "./method";
import { planFenceForCopy, planRepointAfterCopy } from "./plan-copy";
import { planFenceForRecovery, planRepointByRecovery } from "./plan-recovery";
import { planRecordBeforeRolling, planRollingRestart } from "./plan-rolling";
import { trialWrite } from "./steps/config-file";

/** Plans a trial write of each file. A failure here happens before the move begins. */
export function planPreflight(pegasus: PegasusMove): Stage[] {
  const { consumer, facts } = pegasus;
  return buildStages(
    "prepare",
    facts.metas.map(({ name }) =>
      trialWrite.step(pegasus, { id: `try ${name}:${consumer.configPath}`, host: name, params: {} }),
    ),
  );
}

/** Plans what happens before the metadata moves. Unless the metas are restarted one at a time, this stops them. */
export function planFence(pegasus: PegasusMove): Stage[] {
  if (restartsOneAtATime(pegasus)) return planRecordBeforeRolling(pegasus);
  if (pegasus.consumer.method === "recover") return planFenceForRecovery(pegasus);
  return planFenceForCopy(pegasus);
}

/** Repoints the cluster to the destination, and verifies that it is healthy there. */
export function planRepoint(pegasus: PegasusMove): Stage[] {
  if (restartsOneAtATime(pegasus)) return planRollingRestart(pegasus);
  if (pegasus.consumer.method === "recover") return planRepointByRecovery(pegasus);
  return planRepointAfterCopy(pegasus);
}
