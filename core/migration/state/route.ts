/**
 * Decides the route (the kind of move) for each operation. No other code interprets the `strategy` and `fence`
 * arguments.
 *
 * A migration takes the route that the arguments request, and the journal stores the route with the plan. Repointing,
 * rollback and finalizing start from the stored route, because the arguments may have changed since.
 */
import type { Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import type { Route } from "../../engine/route";
import { formatStrategy, movesAll } from "../../engine/route";
import { printable } from "../../engine/stored-plan";
import type { MigrationArgs } from "./args";

type Asked = Pick<MigrationArgs, "strategy" | "fence"> &
  Partial<Pick<MigrationArgs, "forwardClientPort" | "consumers">>;

/** The part of `History` that routes depend on. */
interface Moves {
  readonly active: ActiveSide;
  readonly lastMoveTo: (side: ActiveSide) => Run | undefined;
}

/**
 * Derives the route from the arguments alone. Without querying the hosts, `auto` means the best strategy that the fence
 * allows.
 */
export function askedRoute(args: Asked, to: ActiveSide): Route {
  const route = withoutForwarding(args, to);
  // In a rollback, only consumers know the target's addresses, so the target forwards only until they are repointed.
  const isNeeded = to === "target" || (args.consumers ?? []).length > 0;
  return args.forwardClientPort && isNeeded && route.strategy === "live"
    ? { ...route, forwards: true }
    : route;
}

function withoutForwarding({ strategy, fence }: Asked, to: ActiveSide): Route {
  if (typeof strategy !== "string") {
    const roots = strategy.kind === "tree" ? { roots: strategy.roots } : {};
    return { to, strategy: strategy.kind, ...roots, fromKeepsServing: true, toServesOthers: true };
  }
  const isShared = fence === "consumersOnly";
  return {
    to,
    strategy: strategy !== "auto" ? strategy : isShared ? "snapshot" : "live",
    // In a rollback, the abandoned target has no other clients.
    fromKeepsServing: isShared && to === "target",
    toServesOthers: isShared && to === "source",
  };
}

/** Whether the strategy depends on the hosts. If so, the preview chooses, and `pulumi up` keeps that choice. */
export function isChosen({ strategy }: Asked): boolean {
  return strategy === "auto";
}

export interface Chosen {
  readonly route: Route;
  /** Why live replication is impossible, if `auto` fell back to a snapshot. */
  readonly instead?: string;
}

/**
 * Chooses a migration's route. `auto` is live if both ensembles support that, and snapshot otherwise.
 * @param checkLive queries the hosts, and is called only if there is a choice
 */
export async function chooseRoute(
  args: Asked & Pick<MigrationArgs, "reviewed">,
  checkFollowing: () => Promise<readonly Problem[]>,
): Promise<Chosen> {
  const route = askedRoute(args, "target");
  if (!isChosen(args) || route.strategy !== "live" || route.forwards || args.reviewed === "live")
    return { route };
  const [reason] = await checkFollowing();
  if (reason) return { route: bySnapshot(route), instead: `${reason.where}: ${reason.found}` };
  return { route: args.reviewed === "snapshot" ? bySnapshot(route) : route };
}

/** Downgrades a live route to a snapshot route. */
export function bySnapshot({ forwards: _, ...route }: Route): Route {
  return route.strategy === "live" ? { ...route, strategy: "snapshot" } : route;
}

/**
 * Whether the move falls back to a snapshot if live replication proves impossible. Only a rollback does, because it may
 * be urgent. A rollback with forwarding does not, because its consumers would need different steps.
 */
export function mayFallBack(args: Asked, route: Route): boolean {
  return isChosen(args) && route.to === "source" && route.strategy === "live" && !route.forwards;
}

/**
 * The route of a rollback. With `auto`, the rollback uses the migration's strategy. The user may also name another
 * strategy, for example `none` once the target is lost. {@link checkRollbackRoute} refuses the unsafe choices.
 */
export function rollbackRoute(args: Asked, forward: Route | undefined): Route {
  const asked = askedRoute(args, "source");
  if (!forward || !movesAll(asked)) return asked;
  const toServesOthers = forward.fromKeepsServing;
  const follows = isChosen(args) ? forward.strategy === "live" : asked.strategy === "live";
  const live: Route = { ...asked, strategy: "live", toServesOthers };
  return follows && !toServesOthers ? live : bySnapshot(live);
}

/**
 * After a partial move, the target lacks the rest of the source's tree, so copying more back would overwrite other
 * clients' data.
 */
export function checkRollbackRoute(route: Route, forward: Route | undefined): Problem[] {
  // What a consumer has rebuilt on the target may be copied back.
  const isRebuilt = forward?.strategy === "none" && route.strategy === "tree";
  return isRebuilt ? [] : checkCopied(route, forward);
}

/**
 * The route of a repointing, which combines the recorded move with the current arguments:
 * - The abandoned side serves if either says so, because the operator may have restarted it for other clients.
 * - The route is live if either says so. The steps then stay as reviewed when a move falls back to a snapshot;
 *   otherwise Pulumi would reject them during the pause for differing from the saved plan.
 */
export function routeAfterMove(args: Asked, moves: Moves, to: ActiveSide): Route {
  const asked = to === "target" ? askedRoute(args, to) : rollbackRoute(args, forwardRoute(moves));
  const taken = takenRoute(moves, to);
  if (!taken) return asked;
  const { forwards: _, ...rest } = asked;
  return {
    ...rest,
    ...(taken.forwards && { forwards: true }),
    strategy: taken.strategy === "live" && movesAll(asked) ? "live" : asked.strategy,
    fromKeepsServing: asked.fromKeepsServing || taken.fromKeepsServing,
  };
}

/** A consumer must not be repointed to data that the move has not copied. */
export function checkRouteAfterMove(route: Route, moves: Moves): Problem[] {
  return checkCopied(route, takenRoute(moves, route.to));
}

function checkCopied(route: Route, taken: Route | undefined): Problem[] {
  if (!taken || movesAll(taken) || route.strategy === "none") return [];
  const rootsOf = ({ roots = [] }: Route) => [...new Set(roots)].sort().join("\n");
  if (route.strategy === taken.strategy && rootsOf(route) === rootsOf(taken)) return [];
  const roots = taken.roots && printable(taken.roots.join(", "));
  const written = roots === undefined ? "{ kind: none }" : `{ kind: tree, roots: [${roots}] }`;
  return [
    {
      code: "strategy-contradicts-move",
      where: "strategy",
      found: `${movesAll(route) ? "one that moves the whole ensemble" : formatStrategy(route)}, after a move to the ${taken.to} by ${written}`,
      expected: "the strategy of that move",
      fix: `Set strategy: ${written} again, and run pulumi up. It can be changed once data and consumers are back on the source.`,
    },
  ];
}

/** The route of the last finished move to the target. */
export function forwardRoute({ lastMoveTo }: Pick<Moves, "lastMoveTo">): Route | undefined {
  return lastMoveTo("target")?.plan.route;
}

/** Whether the last migration stopped the source, according to the journal rather than the arguments. */
export function hasStoppedSource(moves: Pick<Moves, "lastMoveTo">): boolean {
  return forwardRoute(moves)?.fromKeepsServing === false;
}

/** Returns undefined until the move to that side has finished. */
function takenRoute(moves: Moves, to: ActiveSide): Route | undefined {
  return moves.active === to ? moves.lastMoveTo(to)?.plan.route : undefined;
}
