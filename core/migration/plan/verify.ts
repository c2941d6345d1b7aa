/**
 * Business verification: checks that a consumer does its work, before it is fenced and after it was repointed.
 *
 * If a check fails before the move, we refuse and fence nobody. After the move, nobody could tell what caused the
 * failure.
 */
import { commandSteps } from "../../consumers/steps/command";
import type { ConsumerArgs, ConsumerState } from "../../consumers/driver";
import { driverOf } from "../../consumers/drivers";
import type { Route } from "../../engine/route";
import { isClosing, stagesOf, type Stage } from "../../engine/step";
import { argumentsOf, type MigrationArgs } from "../state/args";
import { moveOf } from "../state/consumers";
import { tryLoginSteps } from "../../zookeeper/steps/install/try-login";

/** One check after the other, in the user's order. */
function verifyStages(args: MigrationArgs, consumer: ConsumerArgs, list: "preflight" | "verify"): Stage[] {
  const steps = commandSteps({ consumer, verify: argumentsOf(args).verifyCommands(consumer.name) }, list);
  return stagesOf(list === "verify" ? "repoint" : "prepare", ...steps.map((step) => [step]));
}

/** A login at the target; then each consumer's built-in check, and the user's own. */
export function checksBefore(
  args: MigrationArgs,
  consumers: readonly ConsumerState[],
  route: Route,
): Stage[] {
  const ofConsumers = consumers.flatMap((one) => [
    ...driverOf(one.consumer).planPreflight(moveOf(args, one, route)),
    ...verifyStages(args, one.consumer, "preflight"),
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
