/**
 * Plans the *repointing* of one consumer after a move: it gets the destination's addresses, and the writers that the
 * move has paused (`consumer-fence.ts`) are resumed. The consumer's driver supplies most stages, and this file adds the
 * user's commands and a safety check. The result has this order, without the parts that are not needed:
 *
 * 1. A check that `from`, the ensemble which the consumer leaves, is still stopped.
 * 2. The driver's stages that edit the files and restart the servers.
 * 3. The user's `verify` commands.
 * 4. The driver's stages in the phase `release`, which let the consumer's own servers accept writes.
 * 5. If ZooKeeper has gone back to older data, the rebuilding of the consumer's state there.
 * 6. The user's commands that resume the writers.
 * 7. The driver's remaining stages, such as a rolling restart, and then the `verify` commands again.
 *
 * Pure.
 */
import type { ConsumerArgs, ConsumerEndpoints, ConsumerMove, ConsumerState } from "../../consumers/driver";
import { getConsumerDriver } from "../../consumers/drivers";
import { commandSteps } from "../../consumers/steps/command";
import { movesWholeEnsemble, type Route } from "../../engine/route";
import { buildStages, listSteps, type Stage, type Step } from "../../engine/step";
import { checkFencedStep } from "../../zookeeper/steps/fence/check-fenced";
import { buildConsumerMove } from "../declared-consumers";
import type { MigrationArgs } from "../inputs/args";
import { insertVerifyStages } from "./verify";

/** The review shows these very stages, so a caller must not add or remove any. */
export function planRepointStages(args: MigrationArgs, state: ConsumerState, route: Route): Stage[] {
  const move = buildConsumerMove(args, state, route);
  const driverStages = getConsumerDriver(state.consumer).planRepoint(move);
  const { untilRelease, afterRelease } = splitAfterRelease(driverStages);
  const stages = [
    ...planEnsembleFenceCheck(move, driverStages),
    ...untilRelease,
    ...buildStages("repoint", state.meetsOlderData ? planRebuild(move) : []),
    ...planWriterResumption(move),
    ...afterRelease,
  ];
  const nonEmptyStages = stages.filter(({ steps }) => steps.length > 0);
  return insertVerifyStages(nonEmptyStages, args, state.consumer);
}

/**
 * Splits the driver's stages after the last one in the phase `release`. If there is none, all stages are in the first
 * part.
 */
function splitAfterRelease(stages: readonly Stage[]): { untilRelease: Stage[]; afterRelease: Stage[] } {
  const lastRelease = stages.findLastIndex(({ phase }) => phase === "release");
  const splitIndex = lastRelease === -1 ? stages.length : lastRelease + 1;
  return { untilRelease: stages.slice(0, splitIndex), afterRelease: stages.slice(splitIndex) };
}

/**
 * Checks that `from` is still fenced. If it served again, a server of the consumer that has the old addresses could
 * write there.
 */
function planEnsembleFenceCheck(move: ConsumerMove, driverStages: readonly Stage[]): Stage[] {
  if (!needsEnsembleFence(move)) return [];
  const finalStep = findStepThatEndsOldWrites(driverStages);
  return buildStages("repoint", [checkFencedStep(move.from, finalStep?.id)]);
}

function needsEnsembleFence(state: ConsumerMove): boolean {
  // A partial move leaves `from` serving.
  if (!movesWholeEnsemble(state.route)) return false;
  if (state.route.to === "target") return true;
  // What remains is a rollback, in which `from` is the target. The stale hosts of a repair may have the target's
  // addresses.
  if (isRepair(state)) return true;
  // A consumer that was never given the target's addresses cannot write there, so a reinstalled target may serve.
  const mayKnowTarget = !state.past?.knowsOnlySource;
  return mayKnowTarget;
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

/**
 * Plans the steps that rebuild a consumer's state in ZooKeeper after that has gone back to older data. They end the
 * hold with which the move has kept the consumer from writing (`planHold`). Most drivers need none.
 */
export function planRebuild(subject: ConsumerEndpoints<ConsumerArgs>): Step[] {
  return getConsumerDriver(subject.consumer).olderData?.procedure?.planRebuild(subject) ?? [];
}

/** Runs the user's resume commands one at a time. A repair has paused no writers, and so resumes none. */
function planWriterResumption(move: ConsumerMove): Stage[] {
  if (isRepair(move)) return [];
  return buildStages("release", ...commandSteps(move, "resume").map((step) => [step]));
}

function isRepair({ staleHosts }: ConsumerState): boolean {
  return staleHosts !== undefined;
}
