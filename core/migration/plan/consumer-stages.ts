/** What the consumers do around a move: they stop writing before it, and are repointed and released after it. Pure. */
import type { CheckOptions, FenceStages, ObservedConsumer, RepointDirection } from "../../consumers/driver";
import type { Route } from "../../engine/route";
import { allowsRedirect, isShared, movesAll } from "../../engine/route";
import type { Stage } from "../../engine/step";
import type { Redirection } from "../../zookeeper/live/redirect";
import { stayedFencedStep } from "../../zookeeper/snapshot/stayed-fenced";
import type { MigrationArgs } from "../args";
import { sidesOf } from "../sides";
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
  const { route, from, to } = move;
  const direction = { from, to, restore: route.to === "source" };
  const fences = consumers.map((one) => {
    const isFenced = fenced.has(one.consumer.name);
    const fence = one.fence({
      ...direction,
      toServes: !movesAll(route),
      stopServers: isShared(route),
      strict: route.to === "target" && !isFenced,
    });
    return isFenced ? withoutUndo(fence) : fence;
  });
  return {
    ...move,
    consumerFence: {
      check: fences.flatMap(({ check }) => check),
      stop: fences.flatMap(({ stop }) => stop),
    },
    redirections: allowsRedirect(route) ? alone(consumers.flatMap((one) => one.redirection() ?? [])) : [],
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
 * For a consumer that was fenced before the move. If the move is undone, the consumer stays fenced, because its
 * half-edited files name two ensembles.
 */
function withoutUndo({ check, stop }: FenceStages): FenceStages {
  const each = (stages: readonly Stage[]) =>
    stages.map((stage) => ({ ...stage, steps: stage.steps.map((step) => ({ ...step, undo: undefined })) }));
  return { check: each(check), stop: each(stop) };
}

/** The stages that make a fenced consumer work with that side. */
export function repointStages(desired: MigrationArgs, consumer: ObservedConsumer, route: Route): Stage[] {
  const direction = directionOf(desired, route);
  const stages = consumer.repoint(direction);
  const joined = stages.flatMap(({ steps }) => steps).find((step) => step.pointOfNoReturn === true);
  const guarded: Stage[] = direction.leftServes
    ? []
    : [{ phase: "repoint", steps: [stayedFencedStep(sidesOf(desired, route.to).from, joined?.id)] }];
  return [...guarded, ...stages].filter(({ steps }) => steps.length > 0);
}

function directionOf(desired: MigrationArgs, route: Route): RepointDirection {
  return {
    ...sidesOf(desired, route.to),
    restore: route.to === "source",
    leftServes: route.fromKeepsServing,
    mayBeRedirected: allowsRedirect(route),
  };
}

/** What the route copies to the other side. */
export function carriedBy(route: Route): CheckOptions["carries"] {
  return movesAll(route) ? "everything" : (route.roots ?? "nothing");
}
