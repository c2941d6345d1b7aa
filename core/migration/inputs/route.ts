/**
 * Decides the route of a migration: its strategy, and whether it forwards the old addresses. `live` and `snapshot` move
 * the whole ensemble, and stop the side that they leave. `tree` (some subtrees) and `none` (nothing is copied) are
 * partial moves, after which both ensembles serve.
 *
 * A route is known in three stages, in the order of this file:
 * 1. The *requested* route follows from the arguments alone. In it, `auto` counts as a live move with forwarding.
 * 2. The *chosen* route has `auto` resolved by checking the hosts. `pulumi up` keeps the choices of the preview, which
 *    the user has *reviewed*.
 * 3. The *recorded* route is the one that the journal has stored with a move's plan. Later operations start from it,
 *    because the arguments may have changed since: see `rollback-route.ts`, `repoint-route.ts` and `route-checks.ts`.
 */
import { formatAsReason, type Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import type { ReviewedPlan } from "../../engine/reviewed-plan";
import { movesWholeEnsemble, type Route } from "../../engine/route";
import type { MigrationArgs } from "./args";

export type RouteArgs = Pick<MigrationArgs, "strategy"> &
  Partial<Pick<MigrationArgs, "forwardClientPort" | "consumers">>;

// 1. The requested route.

export function getRequestedRoute(args: RouteArgs, to: ActiveSide): Route {
  const { strategy, forwardClientPort } = args;
  if (strategy === "snapshot") return { to, strategy };
  const isLiveOrAuto = typeof strategy === "string";
  if (isLiveOrAuto) {
    const forwards = forwardClientPort === true || forwardClientPort === "auto";
    return { to, strategy: "live", forwards };
  }
  if (strategy.kind === "tree") return { to, strategy: "tree", roots: strategy.roots };
  return { to, strategy: "none" };
}

/** Whether the strategy moves the whole ensemble. This is known before a route is chosen, because `auto` always does. */
export function requestsWholeEnsemble(args: RouteArgs): boolean {
  return movesWholeEnsemble(getRequestedRoute(args, "target"));
}

/** Whether the strategy depends on the hosts. If so, the preview chooses, and `pulumi up` keeps that choice. */
export function isAutoStrategy({ strategy }: RouteArgs): boolean {
  return strategy === "auto";
}

/**
 * Returns the `startsWithData` argument for a migration's new ensemble. With `strategy: live`, that ensemble must stay
 * stopped until it has the data, because a client that knows both ensembles would lose its session if it reached an
 * empty server.
 * @param strategy the migration's argument, which is not validated yet
 * @returns true, or undefined to leave the argument unset
 */
export function deriveStartsWithData(strategy: unknown): true | undefined {
  return strategy === "live" ? true : undefined;
}

// 2. The chosen route.

/** What a preview has chosen for the arguments that are `auto`. `pulumi up` must keep these choices. */
export interface ReviewedChoices {
  readonly strategy?: string;
  readonly forwarding?: ForwardingChoice;
  /** The plan that followed from these choices. Absent if other work precedes the move. */
  readonly plan?: ReviewedPlan;
}

export interface ForwardingChoice {
  readonly forwards: boolean;
  /** Why forwarding is impossible in this move or in its rollback, or which addresses it may not keep working. */
  readonly warnings: readonly string[];
}

export interface RouteChoice {
  readonly route: Route;
  /** Why live replication is impossible, if `auto` fell back to a snapshot. A clause that follows "because". */
  readonly whyNotLive?: string;
}

/**
 * Chooses a migration's route. The first row that fits applies:
 *
 * | case                                                             | route                     |
 * | ---------------------------------------------------------------- | ------------------------- |
 * | the strategy is not `auto`                                       | the requested one         |
 * | the user demands forwarding, or the preview has chosen live      | live                      |
 * | `checkLive` finds a problem                                      | snapshot, with the reason |
 * | the preview has chosen a snapshot                                | snapshot                  |
 * | any other                                                        | live                      |
 *
 * @param checkLive queries the hosts, and is called only if there is a choice
 */
export async function chooseRoute(
  args: RouteArgs,
  reviewed: ReviewedChoices,
  checkLive: () => Promise<readonly Problem[]>,
): Promise<RouteChoice> {
  const route = getRequestedRoute(args, "target");
  const mustBeLive = args.forwardClientPort === true || reviewed.strategy === "live";
  if (!isAutoStrategy(args) || mustBeLive) return { route };
  // This also runs if the preview has chosen a snapshot, because the result includes the reason.
  const [reason] = await checkLive();
  if (reason) return { route: toSnapshotRoute(route), whyNotLive: formatAsReason(reason) };
  if (reviewed.strategy === "snapshot") return { route: toSnapshotRoute(route) };
  return { route };
}

/** Downgrades a live route to a snapshot route. */
export function toSnapshotRoute(route: Route): Route {
  return route.strategy === "live" ? { to: route.to, strategy: "snapshot" } : route;
}

export function withoutForwarding(route: Route): Route {
  return route.strategy === "live" ? { ...route, forwards: false } : route;
}

// 3. The recorded route.

/** The part of `History` that routes depend on. */
export interface MoveHistory {
  readonly active: ActiveSide;
  readonly findLastMoveTo: (side: ActiveSide) => Run | undefined;
}

/** Returns the route of the last finished move to the target, even if that move has been rolled back since. */
export function findMigrationRoute({
  findLastMoveTo,
}: Pick<MoveHistory, "findLastMoveTo">): Route | undefined {
  return findLastMoveTo("target")?.plan.route;
}

/** Whether the last migration stopped the source, according to the journal rather than the arguments. */
export function hasStoppedSource(moves: Pick<MoveHistory, "findLastMoveTo">): boolean {
  const route = findMigrationRoute(moves);
  return route !== undefined && movesWholeEnsemble(route);
}

/** Returns the route of the move that has made `side` active, or undefined while the other side is active. */
export function findRouteIfActive(moves: MoveHistory, side: ActiveSide): Route | undefined {
  if (moves.active !== side) return undefined;
  return moves.findLastMoveTo(side)?.plan.route;
}
