/**
 * Decides the route of each operation. Nothing else reads the arguments `strategy` and `fence` to find out what kind of
 * move this is.
 *
 * A move forward has the route that the arguments ask for, and the journal keeps it with the plan. Repointing, rollback
 * and finalizing start from that one, because the arguments may have been changed since.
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

/** What the journal says. `History` has this shape. */
interface Moves {
  readonly active: ActiveSide;
  readonly lastMoveTo: (side: ActiveSide) => Run | undefined;
}

/** From the arguments alone. Until the hosts were asked, `auto` is the best strategy that the fence allows. */
export function askedRoute(args: Asked, to: ActiveSide): Route {
  const route = withoutForwarding(args, to);
  // In a rollback, only consumers have the target's addresses. It forwards until they are repointed.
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
    // In a rollback, the ensemble that is left serves nobody else.
    fromKeepsServing: isShared && to === "target",
    toServesOthers: isShared && to === "source",
  };
}

/** Whether the route forward depends on the hosts. Then the preview chooses, and `pulumi up` keeps to its choice. */
export function isChosen({ strategy }: Asked): boolean {
  return strategy === "auto";
}

export interface Chosen {
  readonly route: Route;
  /** Why the new ensemble cannot follow. */
  readonly instead?: string;
}

/**
 * The route of a move forward. With `auto`, it is live if both ensembles can do that, and by snapshot otherwise.
 * @param checkFollowing looks at the hosts. It is called only if there is a choice.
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

/** The same route, for ensembles that cannot follow each other. */
export function bySnapshot({ forwards: _, ...route }: Route): Route {
  return route.strategy === "live" ? { ...route, strategy: "snapshot" } : route;
}

/**
 * Whether the move goes on by snapshot if following turns out to be impossible. Only a rollback does, since somebody may
 * be waiting for it. A move forward stops. So does one that was to forward, since its consumers would need other steps.
 */
export function mayFallBack(args: Asked, route: Route): boolean {
  return isChosen(args) && route.to === "source" && route.strategy === "live" && !route.forwards;
}

/**
 * The route of a rollback. With `auto` it goes like the move forward. The user may also name another strategy, for
 * example `none` once the target is lost. {@link checkRollbackRoute} says which are refused.
 */
export function rollbackRoute(args: Asked, forward: Route | undefined): Route {
  const asked = askedRoute(args, "source");
  if (!forward || !movesAll(asked)) return asked;
  const toServesOthers = forward.fromKeepsServing;
  const follows = isChosen(args) ? forward.strategy === "live" : asked.strategy === "live";
  const live: Route = { ...asked, strategy: "live", toServesOthers };
  return follows && !toServesOthers ? live : bySnapshot(live);
}

/** After a move of a part, the target has nothing else of the source. To copy more back would replace what others use. */
export function checkRollbackRoute(route: Route, forward: Route | undefined): Problem[] {
  // What a consumer has rebuilt on the target may be copied back.
  const isRebuilt = forward?.strategy === "none" && route.strategy === "tree";
  return isRebuilt ? [] : checkCopied(route, forward);
}

/**
 * The route of a repointing to that side. It allows for what the move did, and for what
 * the arguments say:
 * - The side that was left serves if either says so. The user may have started it again for others.
 * - It is live if either says so, so that the steps stay as they were reviewed
 *   when a move falls back to a snapshot. Pulumi would refuse other steps than those of a saved plan, during the pause.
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

/** Whether the last move to the target has stopped the source. Only the journal counts here. */
export function hasStoppedSource(moves: Pick<Moves, "lastMoveTo">): boolean {
  return forwardRoute(moves)?.fromKeepsServing === false;
}

/** Undefined while the move to that side is still to come. */
function takenRoute(moves: Moves, to: ActiveSide): Route | undefined {
  return moves.active === to ? moves.lastMoveTo(to)?.plan.route : undefined;
}
