/** What the consumers do around a move: they stop writing before it, and are repointed and resume after it. Pure. */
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
 * A move, together with what its consumers do before it.
 * @param fenced consumers that the last move left fenced. Their servers may be down, so they cannot be asked anything.
 */
export function withConsumers(
  move: Omit<DataMove, "consumerFence" | "excluded">,
  consumers: readonly ConsumerState[],
  fenced: ReadonlySet<string> = new Set(),
): DataMove {
  const { args, route } = move;
  const moves = consumers.map((one) => moveOf(args, one, route));
  const stages = moves.flatMap((one) =>
    fenced.has(one.consumer.name) ? withoutUndo(fenceStages(one)) : fenceStages(one),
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
 * For a consumer that was fenced before the move. If the move is undone, the consumer stays fenced, because its
 * half-edited files name two ensembles.
 */
function withoutUndo(stages: readonly Stage[]): Stage[] {
  return stages.map((stage) => ({
    ...stage,
    steps: stage.steps.map((step) => ({ ...step, undo: undefined })),
  }));
}

/** The stages that make a fenced consumer work with that side, and resume its writers. */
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

/** The step until which `from` must stay stopped. In a rolling restart, the hosts that wait would still write there. */
function lastToLeave(stages: readonly Stage[]): Step | undefined {
  const restarts = stages.flatMap(({ steps }) => steps.find((step) => step.role === "restart") ?? []);
  return restarts.length > 1
    ? restarts.at(-1)
    : stepsOf({ stages }).find((step) => step.pointOfNoReturn === true);
}
