/**
 * Observes and checks a rollback by the strategy `tree`, which copies some subtrees back to the source, or `none`, which copies
 * nothing. Both ensembles keep serving. `rollback.ts` calls this, and `observe-rollback.ts` for a whole ensemble.
 */
import type { Route } from "../../engine/route";
import { findNonServingServerNames, omitServers } from "../inputs/sides";
import { applyObservedTraits } from "../inputs/traits";
import { planPartialMove } from "../plan/partial";
import { checkTreeRootsNotReplaced, reviewSourceWrites } from "../preflight/data/replaced-roots";
import { checkTreeRollback } from "../preflight/data/tree-copy";
import type { Ensembles } from "../preflight/facts";
import { checkPartialRollback } from "../preflight/rollback-checks";
import type { MigrationContext } from "../state/context";
import type { Rollback } from "./observe-rollback";

/** Each check needs the ones before it to have passed, so only the first that fails is reported. */
export async function observePartialRollback(
  context: MigrationContext,
  ensembles: Ensembles,
  route: Route,
): Promise<Rollback> {
  const problems = await checkPartialRollback(ensembles, route);
  const notServing = findNonServingServerNames(ensembles.source, ensembles.target);
  if (problems.length === 0) problems.push(...(await checkTreeRootsNotReplaced(context, route, notServing)));
  const source = applyObservedTraits(context.runtime.ensemble("source"), ensembles.source);
  const sides = {
    from: omitServers(context.runtime.ensemble("target"), notServing),
    to: omitServers(source, notServing),
  };
  if (problems.length === 0) problems.push(...(await checkTreeRollback(context, route, sides)));
  const writes = problems.length === 0 ? await reviewSourceWrites(context, route, sides) : undefined;
  return {
    problems: writes?.problems ?? problems,
    source,
    plan: (move) => planPartialMove(move, notServing, writes?.reviewedZxid),
  };
}
