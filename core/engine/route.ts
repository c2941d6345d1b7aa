/**
 * The direction and strategy of a move. `state/route.ts` chooses the route, and the journal stores it with the plan.
 */
import type { ActiveSide } from "./operation";

export const STRATEGY_NAMES = ["live", "snapshot", "tree", "none"] as const;

/** Excludes `auto`, which has been resolved to a concrete strategy by the time a route exists. */
export type StrategyName = (typeof STRATEGY_NAMES)[number];

export interface Route {
  readonly to: ActiveSide;
  readonly strategy: StrategyName;
  /** The roots of the subtrees that the `tree` strategy copies. Absent for the other strategies. */
  readonly roots?: readonly string[];
  /** The `from` ensemble is not stopped, because other clients use it. */
  readonly fromKeepsServing: boolean;
  /** The destination already has other clients. A rollback of the whole ensemble still stops the destination. */
  readonly toServesOthers: boolean;
  /** The hosts of `from` forward their client port to the destination. Only with the `live` strategy. */
  readonly forwards?: true;
}

/**
 * Whether the whole ensemble is copied, in which case the destination is seeded before it starts. With the other
 * strategies, both ensembles serve throughout.
 */
export function movesWholeEnsemble({ strategy }: Pick<Route, "strategy">): boolean {
  return strategy === "live" || strategy === "snapshot";
}

/** Whether other clients use either ensemble, in which case a consumer cannot be fenced by stopping `from`. */
export function hasSharedEnsemble({ fromKeepsServing, toServesOthers }: Route): boolean {
  return fromKeepsServing || toServesOthers;
}

/** Formats the strategy and any subtree roots, such as `live` or `tree /pegasus/onebox`. */
export function formatStrategy({ strategy, roots = [] }: Route): string {
  return [strategy, ...roots].join(" ");
}
