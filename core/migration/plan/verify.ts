/**
 * Plans the checks that a consumer works, both before it is fenced and after it is repointed.
 *
 * A check that fails before the move stops the run before anything is fenced. Without that baseline, a later failure
 * could not be attributed to the move.
 */
import { commandSteps } from "../../consumers/steps/command";
import type { ConsumerArgs, ConsumerState } from "../../consumers/driver";
import { driverOf } from "../../consumers/drivers";
import type { Route } from "../../engine/route";
import { isClosing, stagesOf, type Stage } from "../../engine/step";
import { argumentsOf, type MigrationArgs } from "../state/args";
import { moveOf } from "../state/consumers";
import { tryLoginSteps } from "../../zookeeper/steps/install/try-login";

/** Runs the user's commands one at a time, in the declared order. */
function verifyStages(args: MigrationArgs, consumer: ConsumerArgs, list: "preflight" | "verify"): Stage[] {
  const steps = commandSteps({ consumer, verify: argumentsOf(args).verifyCommands(consumer.name) }, list);
  return stagesOf(list === "verify" ? "repoint" : "prepare", ...steps.map((step) => [step]));
}

/** Plans a trial login to the target, followed by each consumer's built-in check and the user's verify commands. */
export function checksBefore(
  args: MigrationArgs,
  consumers: readonly ConsumerState[],
  route: Route,
): Stage[] {
  const ofConsumers = consumers.flatMap((state) => [
    ...driverOf(state.consumer).planPreflight(moveOf(args, state, route)),
    ...verifyStages(args, state.consumer, "preflight"),
  ]);
  return [...stagesOf("prepare", tryLoginSteps(args.target)), ...ofConsumers];
}

/** Adds the user's checks to a repointing, right before the writers continue. */
export function withVerify(
  stages: readonly Stage[],
  args: MigrationArgs,
  consumer: ConsumerArgs,
): readonly Stage[] {
  const checks = verifyStages(args, consumer, "verify");
  const release = stages.findIndex(({ phase }) => isClosing(phase));
  const at = release === -1 ? stages.length : release;
  return [...stages.slice(0, at), ...checks, ...stages.slice(at)];
}
