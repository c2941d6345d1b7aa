/**
 * Plans moves from the arguments alone, as between two healthy ensembles. This shows the rollback, and tells whether
 * the user still asks for a run that was begun. Pure.
 */
import type { ConsumerState } from "../../consumers/driver";
import type { ActiveSide, Operation } from "../../engine/operation";
import type { Route } from "../../engine/route";
import type { Plan } from "../../engine/step";
import { offlineConsumers } from "../consumers";
import type { MigrationArgs } from "../args";
import { sidesOf } from "../sides";
import { askedRoute, rollbackRoute } from "../route";
import { STRATEGIES } from "../strategies/kinds";
import { repointStages, withConsumers } from "./consumer-stages";
import { checksBefore, withVerify } from "./verify";

/**
 * What `pulumi destroy` prints before it begins.
 * @param consumers as they would be found by then
 * @param forward the route of the move to the target, if it is known
 */
export function planRollbackOffline(
  desired: MigrationArgs,
  consumers: readonly ConsumerState[],
  forward?: Route,
): Plan {
  const route = rollbackRoute(desired, forward);
  const move = planRoute(desired, route, consumers);
  const release = consumers.flatMap((one) => repointStages(desired, one, route));
  return { ...move, stages: [...move.stages, ...release] };
}

export function planMoveOffline(
  desired: MigrationArgs,
  to: ActiveSide,
  consumers: readonly ConsumerState[] = offlineConsumers(desired),
): Plan {
  return planRoute(desired, askedRoute(desired, to), consumers);
}

function planRoute(desired: MigrationArgs, route: Route, consumers: readonly ConsumerState[]): Plan {
  const { to } = route;
  const move = withConsumers({ desired, route, ...sidesOf(desired, to) }, consumers);
  const plan = STRATEGIES[route.strategy].offline(move);
  const checks = to === "target" ? checksBefore(desired, consumers, route) : [];
  return { ...plan, stages: [...checks, ...plan.stages] };
}

/** A move or a repointing. Other operations, and consumers that are no longer declared, have no steps. */
export function planOperationOffline(desired: MigrationArgs, operation: Operation): Pick<Plan, "stages"> {
  if (operation.kind === "move") return planMoveOffline(desired, operation.to);
  if (operation.kind !== "repoint") return { stages: [] };
  const consumer = offlineConsumers(desired).find((one) => one.consumer.name === operation.consumer);
  if (!consumer) return { stages: [] };
  const stages = repointStages(desired, consumer, askedRoute(desired, operation.to));
  return { stages: withVerify(stages, desired, consumer.consumer) };
}
