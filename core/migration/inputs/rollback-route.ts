/**
 * Decides the route of a rollback, from the current arguments and the route that the migration has taken (`route.ts`).
 */
import type { Route } from "../../engine/route";
import {
  getRequestedRoute,
  isAutoStrategy,
  toSnapshotRoute,
  withoutForwarding,
  type ReviewedChoices,
  type RouteArgs,
} from "./route";

/**
 * With `auto`, the rollback uses the migration's strategy. The user may also name another strategy, for example `none`
 * once the target is lost. `route-checks.ts` refuses the unsafe choices.
 * @param migrationRoute undefined if no migration has finished
 */
export function chooseRollbackRoute(args: RouteArgs, migrationRoute: Route | undefined): Route {
  const requested = getRequestedRoute(args, "source");
  if (!migrationRoute) return requested;
  if (isAutoStrategy(args) && migrationRoute.strategy !== "live") return toSnapshotRoute(requested);
  // What kept the migration from forwarding, such as Kerberos, would also break forwarded clients in a rollback.
  return migrationRoute.forwards ? requested : withoutForwarding(requested);
}

/**
 * Whether a move falls back to a snapshot if live replication proves impossible. Only a rollback with `auto` does,
 * because it may be urgent.
 * @param reviewed what the preview has chosen
 */
export function mayFallBack(args: RouteArgs, route: Route, reviewed?: ReviewedChoices): boolean {
  const isLiveRollback = route.to === "source" && route.strategy === "live";
  if (!isAutoStrategy(args) || !isLiveRollback) return false;

  // A move by snapshot does not forward. If the preview has shown consumers that keep working through the forwarding,
  // they would need other steps than those which the user has reviewed.
  const hasConsumers = (args.consumers ?? []).length > 0;
  const wouldChangeReviewedSteps = hasConsumers && route.forwards && reviewed?.forwarding?.forwards;
  return !wouldChangeReviewedSteps;
}
