/**
 * Plans the checks that a consumer works: its driver's built-in checks, and the user's `verify` commands. The same
 * commands run on up to three *occasions*, which only label their steps:
 *
 * | occasion    | when                                                             |
 * | ----------- | ---------------------------------------------------------------- |
 * | `preflight` | before the move                                                  |
 * | `verify`    | in the repointing, right before the consumer may write again     |
 * | `final`     | after a later restart of the consumer, or of a ZooKeeper server  |
 *
 * A check that fails before the move stops the run before anything is fenced. Without that baseline, a later failure
 * could not be attributed to the move.
 */
import type { ConsumerArgs, ConsumerState } from "../../consumers/driver";
import { getConsumerDriver } from "../../consumers/drivers";
import { commandSteps } from "../../consumers/steps/command";
import type { Route } from "../../engine/route";
import { buildStages, isClosingPhase, listSteps, type Phase, type Stage } from "../../engine/step";
import { isManaged } from "../../zookeeper/config/target";
import { tryLoginSteps } from "../../zookeeper/steps/install/try-login";
import { buildConsumerMove } from "../declared-consumers";
import { getVerifyCommands, type MigrationArgs } from "../inputs/args";

/** Plans a trial login to the target, followed by each consumer's built-in check and the user's verify commands. */
export function planPreflightChecks(
  args: MigrationArgs,
  consumers: readonly ConsumerState[],
  route: Route,
): Stage[] {
  const consumerChecks = consumers.flatMap((state) => [
    ...getConsumerDriver(state.consumer).planPreflight(buildConsumerMove(args, state, route)),
    ...planVerifyCommands(args, state.consumer, { occasion: "preflight", phase: "prepare" }),
  ]);
  return [
    ...buildStages("prepare", isManaged(args.target) ? tryLoginSteps(args.target) : []),
    ...consumerChecks,
  ];
}

/**
 * Plans each consumer's built-in check and the user's verify commands. `prepare/ttl-restart.ts` runs them after it has
 * restarted a ZooKeeper server, which disconnects the consumers once more after their repointing.
 */
export function planHealthChecks(args: MigrationArgs, route: Route): Stage[] {
  return args.consumers.flatMap((consumer) => {
    const driver = getConsumerDriver(consumer);
    const builtInChecks = driver.planHealthChecks?.(buildConsumerMove(args, { consumer }, route)) ?? [];
    return [
      ...buildStages("clean up", builtInChecks),
      ...planVerifyCommands(args, consumer, { occasion: "final", phase: "clean up" }),
    ];
  });
}

/**
 * Adds the user's verify commands to the stages of a repointing. They run before the phase `release`, in which the
 * consumer begins to write again. If the consumer is restarted after that, they run once more at the end.
 */
export function insertVerifyStages(
  stages: readonly Stage[],
  args: MigrationArgs,
  consumer: ConsumerArgs,
): Stage[] {
  const { beforeRelease, fromRelease } = splitAtRelease(stages);
  const result = [
    ...beforeRelease,
    ...planVerifyCommands(args, consumer, { occasion: "verify", phase: "repoint" }),
    ...fromRelease,
  ];
  const restartsAfterRelease = listSteps({ stages: fromRelease }).some(({ role }) => role === "restart");
  if (restartsAfterRelease)
    result.push(...planVerifyCommands(args, consumer, { occasion: "final", phase: "repoint" }));
  return result;
}

/** Splits the stages before the first one in a *closing* phase, which is `release` or `clean up`. */
function splitAtRelease(stages: readonly Stage[]): { beforeRelease: Stage[]; fromRelease: Stage[] } {
  const firstClosing = stages.findIndex(({ phase }) => isClosingPhase(phase));
  const splitIndex = firstClosing === -1 ? stages.length : firstClosing;
  return { beforeRelease: stages.slice(0, splitIndex), fromRelease: stages.slice(splitIndex) };
}

/** Plans a stage for each of the user's verify commands, so that they run one at a time and in the declared order. */
function planVerifyCommands(
  args: MigrationArgs,
  consumer: ConsumerArgs,
  { occasion, phase }: { readonly occasion: "preflight" | "verify" | "final"; readonly phase: Phase },
): Stage[] {
  const commands = getVerifyCommands(args, consumer.name);
  const steps = commandSteps({ consumer, verify: commands }, occasion);
  return buildStages(phase, ...steps.map((step) => [step]));
}
