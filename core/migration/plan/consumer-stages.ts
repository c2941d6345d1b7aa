/** Plans the consumers' stages: they stop writing before a move, and are repointed and resumed after it. Pure. */
import type { ConsumerMove, ConsumerState } from "../../consumers/driver";
import { driverOf } from "../../consumers/drivers";
import { commandSteps } from "../../consumers/steps/command";
import type { Route } from "../../engine/route";
import { stagesOf, stepsOf, type Stage, type Step } from "../../engine/step";
import { stayedFencedStep } from "../../zookeeper/steps/fence/stayed-fenced";
import { writersGoneStep } from "../../zookeeper/steps/fence/writers-gone";
import type { MigrationArgs } from "../state/args";
import { excludedBy, moveOf } from "../state/consumers";
import type { DataMove } from "./strategy";

/**
 * Adds the consumers' fence stages and excluded paths to a move.
 * @param fenced consumers that the last move left fenced. Their servers may be down, so they cannot be queried.
 */
export function withConsumers(
  move: Omit<DataMove, "consumerFence" | "excluded">,
  consumers: readonly ConsumerState[],
  fenced: ReadonlySet<string> = new Set(),
): DataMove {
  const { args, route } = move;
  const moves = consumers.map((state) => moveOf(args, state, route));
  const stages = moves.flatMap((consumerMove) =>
    fenced.has(consumerMove.consumer.name)
      ? withoutUndo(fenceStages(consumerMove))
      : fenceStages(consumerMove),
  );
  return {
    ...move,
    consumerFence: {
      check: stages.filter(({ phase }) => phase !== "fence"),
      stop: stages.filter(({ phase }) => phase === "fence"),
    },
    excluded: consumers.flatMap(excludedBy),
  };
}

/** The writers pause before the driver stops anything. */
function fenceStages(move: ConsumerMove): Stage[] {
  const { name, writers: { addresses = [] } = {} } = move.consumer;
  const gone = addresses.length > 0 ? [writersGoneStep({ name, writers: { addresses } }, move.from)] : [];
  const pauses = commandSteps(move, "pause").map((step) => [step]);
  return [...stagesOf("fence", ...pauses, gone), ...driverOf(move.consumer).planFence(move)];
}

/**
 * Strips the undo from the stages of an already fenced consumer. That consumer must stay fenced if the move is undone,
 * because its half-edited files name both ensembles.
 */
function withoutUndo(stages: readonly Stage[]): Stage[] {
  return stages.map((stage) => ({
    ...stage,
    steps: stage.steps.map((step) => ({ ...step, undo: undefined })),
  }));
}

/** Plans the stages that point a fenced consumer at the destination and resume its writers. */
export function repointStages(args: MigrationArgs, state: ConsumerState, route: Route): Stage[] {
  const move = moveOf(args, state, route);
  const stages = driverOf(state.consumer).planRepoint(move);
  const guard = route.fromKeepsServing ? [] : [stayedFencedStep(move.from, lastToLeave(stages)?.id)];
  const resumeAt = stages.findLastIndex(({ phase }) => phase === "release") + 1 || stages.length;
  return [
    ...stagesOf("repoint", guard),
    ...stages.slice(0, resumeAt),
    ...stagesOf("release", ...commandSteps(move, "resume").map((step) => [step])),
    ...stages.slice(resumeAt),
  ].filter(({ steps }) => steps.length > 0);
}

/**
 * Finds the step until which `from` must stay stopped. In a rolling restart, hosts that are not restarted yet would
 * still write to `from`.
 */
function lastToLeave(stages: readonly Stage[]): Step | undefined {
  const restarts = stages.flatMap(({ steps }) => steps.find((step) => step.role === "restart") ?? []);
  return restarts.length > 1
    ? restarts.at(-1)
    : stepsOf({ stages }).find((step) => step.pointOfNoReturn === true);
}
