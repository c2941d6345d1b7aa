/**
 * Plans the first stage of a consumer's repointing: a check that `from`, the ensemble which the consumer leaves, is
 * still stopped.
 *
 * Days may pass between a move and a repointing, and somebody may have started `from` again. A server of the consumer
 * that still has the old addresses would then write there, and the destination would never get those writes. Pure.
 */
import type { ConsumerMove } from "../../consumers/driver";
import { movesWholeEnsemble } from "../../engine/route";
import { buildStages, listSteps, type Stage, type Step } from "../../engine/step";
import { checkFencedStep } from "../../zookeeper/steps/fence/check-fenced";

/** @param driverStages the stages with which the consumer's driver repoints it */
export function planEnsembleFenceCheck(move: ConsumerMove, driverStages: readonly Stage[]): Stage[] {
  if (!mustOldEnsembleStayStopped(move)) return [];
  // If the repointing is interrupted, the resumed run repeats the check, unless the driver's step with this id had begun.
  const neededUntil = findStepThatEndsOldWrites(driverStages)?.id;
  return buildStages("repoint", [checkFencedStep(move.from, neededUntil)]);
}

function mustOldEnsembleStayStopped({ route, staleHosts, past }: ConsumerMove): boolean {
  // A partial move leaves `from` serving on purpose.
  if (!movesWholeEnsemble(route)) return false;
  if (route.to === "target") return true;

  // What remains is a rollback, so `from` is the target. It matters only if the consumer may have the target's
  // addresses, and otherwise a reinstalled target is free to serve. `staleHosts` are hosts whose files were found to
  // list the wrong servers, which may be the target's.
  if (staleHosts !== undefined) return true;
  const mayHaveBeenRepointedToTarget = !past?.knowsOnlySource;
  return mayHaveBeenRepointedToTarget;
}

/**
 * Finds the step after which no server of the consumer can write to `from`. That is the point of no return, except in a
 * rolling restart, where the servers keep the old addresses until their own restart.
 */
function findStepThatEndsOldWrites(stages: readonly Stage[]): Step | undefined {
  const isRestart = ({ role }: Step) => role === "restart";
  const restartStages = stages.filter(({ steps }) => steps.some(isRestart));
  const isRolling = restartStages.length > 1;
  if (isRolling) return restartStages.at(-1)?.steps.find(isRestart);
  return listSteps({ stages }).find((step) => step.pointOfNoReturn === true);
}
