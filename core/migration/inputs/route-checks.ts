/**
 * Refuses a `strategy` that contradicts an earlier partial move, which has copied only some subtrees, or nothing. A
 * consumer must not be repointed to znodes that were never copied. Nor may a rollback copy more than the migration did:
 * the target lacks the rest of the source's tree, so that would overwrite other clients' data.
 *
 * | the move was          | allowed afterwards                                 |
 * | --------------------- | -------------------------------------------------- |
 * | `live` or `snapshot`  | any strategy                                       |
 * | `tree`                | `tree` with the same roots, or `none`              |
 * | `none`                | `none`; for the rollback itself, also any `tree`   |
 */
import type { Problem } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import { toPrintableLine } from "../../engine/printable";
import { formatStrategy, movesWholeEnsemble, type Route } from "../../engine/route";
import { findRouteIfActive, getRequestedRoute, type MoveHistory, type RouteArgs } from "./route";

/** Checks the strategy of a repointing to the side `to`. */
export function checkRouteAfterMove(args: RouteArgs, moves: MoveHistory, to: ActiveSide): Problem[] {
  return checkRouteMatchesCopiedData(getRequestedRoute(args, to), findRouteIfActive(moves, to));
}

export function checkRollbackRoute(route: Route, migrationRoute: Route | undefined): Problem[] {
  // After `none`, the target has the data that a consumer has rebuilt there, which is safe to copy back.
  const copiesRebuiltData = migrationRoute?.strategy === "none" && route.strategy === "tree";
  return copiesRebuiltData ? [] : checkRouteMatchesCopiedData(route, migrationRoute);
}

/** @param recorded the route of the earlier move, if there was one */
function checkRouteMatchesCopiedData(route: Route, recorded: Route | undefined): Problem[] {
  if (!recorded || movesWholeEnsemble(recorded)) return [];
  if (route.strategy === "none") return [];
  const copiesSameZnodes =
    route.strategy === recorded.strategy && toComparableRoots(route) === toComparableRoots(recorded);
  return copiesSameZnodes ? [] : [contradictionProblem(route, recorded)];
}

function toComparableRoots({ roots = [] }: Route): string {
  return [...new Set(roots)].sort().join("\n");
}

function contradictionProblem(route: Route, recorded: Route): Problem {
  const newStrategy = movesWholeEnsemble(route) ? "one that moves the whole ensemble" : formatStrategy(route);
  const recordedAsYaml = recorded.roots
    ? `{ kind: tree, roots: [${toPrintableLine(recorded.roots.join(", "))}] }`
    : "{ kind: none }";
  return {
    code: "strategy-contradicts-move",
    where: "strategy",
    message: `the strategy cannot be changed to ${newStrategy} after a move to the ${recorded.to} by ${recordedAsYaml}.`,
    fix: `Set strategy: ${recordedAsYaml} again, and run pulumi up. It can be changed once data and consumers are back on the source.`,
  };
}
