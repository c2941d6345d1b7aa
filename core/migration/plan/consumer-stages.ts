/** What the consumers do around a move: they stop writing before it, and are repointed and released after it. Pure. */
import type { FenceStages, ObservedConsumer, RepointDirection } from "../../consumers/driver";
import type { ActiveSide } from "../../engine/operation";
import type { Stage } from "../../engine/step";
import type { Redirection } from "../../zookeeper/live/redirect";
import { stayedFencedStep } from "../../zookeeper/snapshot/stayed-fenced";
import type { MigrationArgs } from "../args";
import { sidesOf } from "../sides";
import { leavesRunning, strategyOf } from "../strategies/kinds";
import type { DataMove } from "../strategies/strategy";

/**
 * A move, together with what its consumers do before it.
 * @param fenced consumers that the last move left fenced. Their servers may be down, so they cannot be asked anything.
 */
export function withConsumers(
  move: Omit<DataMove, "consumerFence" | "redirections" | "excluded">,
  consumers: readonly ObservedConsumer[],
  fenced: ReadonlySet<string> = new Set(),
): DataMove {
  const { desired, operation, origin, destination } = move;
  const direction = { from: origin, to: destination, restore: operation.to === "source" };
  const fences = consumers.map((one) => {
    const isFenced = fenced.has(one.consumer.name);
    const fence = one.fence({
      ...direction,
      toServes: !strategyOf(desired).movesAll,
      stopServers: leavesRunning(desired),
      strict: operation.to === "target" && !isFenced,
    });
    return isFenced ? withoutUndo(fence) : fence;
  });
  return {
    ...move,
    consumerFence: {
      check: fences.flatMap(({ check }) => check),
      stop: fences.flatMap(({ stop }) => stop),
    },
    redirections: allowsRedirect(desired) ? alone(consumers.flatMap((one) => one.redirection() ?? [])) : [],
    excluded: consumers.flatMap((one) => one.excluded),
  };
}

/** Only those that share no host. The rules for a host's connections are the same for every program there. */
function alone(all: readonly Redirection[]): Redirection[] {
  return all.filter(({ hosts }) =>
    all.every((one) => one.hosts === hosts || !one.hosts.some((host) => hosts.includes(host))),
  );
}

/**
 * Whether consumers that can do so go over by themselves. For this, the new ensemble must have followed live, and the
 * old one must be stopped.
 */
export function allowsRedirect(desired: MigrationArgs): boolean {
  return strategyOf(desired).keepsSessions === true && !leavesRunning(desired);
}

/**
 * For a consumer that was fenced before the move. If the move is undone, the consumer stays fenced, because its
 * half-edited files name two ensembles.
 */
function withoutUndo({ check, stop }: FenceStages): FenceStages {
  const each = (stages: readonly Stage[]) =>
    stages.map((stage) => ({ ...stage, steps: stage.steps.map((step) => ({ ...step, undo: undefined })) }));
  return { check: each(check), stop: each(stop) };
}

/** The stages that make a fenced consumer work with that side. */
export function repointStages(desired: MigrationArgs, consumer: ObservedConsumer, to: ActiveSide): Stage[] {
  const direction = directionOf(desired, to);
  const stages = consumer.repoint(direction);
  const joined = stages.flatMap(({ steps }) => steps).find((step) => step.pointOfNoReturn === true);
  const guarded: Stage[] = direction.leftServes
    ? []
    : [{ phase: "repoint", steps: [stayedFencedStep(direction.from, to, joined?.id)] }];
  return [...guarded, ...stages].filter(({ steps }) => steps.length > 0);
}

function directionOf(desired: MigrationArgs, to: ActiveSide): RepointDirection {
  // In a rollback, the ensemble of a whole migration is stopped, since nobody else uses it.
  const leftServes = to === "target" ? leavesRunning(desired) : !strategyOf(desired).movesAll;
  return {
    ...sidesOf(desired, to),
    restore: to === "source",
    leftServes,
    mayBeRedirected: allowsRedirect(desired),
  };
}
