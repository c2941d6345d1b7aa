/** From where to where the data goes, and how. `state/route.ts` decides it, and the journal keeps it with the plan. */
import type { ActiveSide } from "./operation";

export const STRATEGY_NAMES = ["live", "snapshot", "tree", "none"] as const;

/** Never `auto`: that has chosen by the time there is a route. */
export type StrategyName = (typeof STRATEGY_NAMES)[number];

export interface Route {
  readonly to: ActiveSide;
  readonly strategy: StrategyName;
  /** The znodes that `tree` copies with all below them. Absent for the other strategies. */
  readonly roots?: readonly string[];
  /** The ensemble that is left is not stopped, because others use it. */
  readonly fromKeepsServing: boolean;
  /** The ensemble that is joined has other clients already. A rollback of the whole ensemble stops it all the same. */
  readonly toServesOthers: boolean;
  /** The hosts of the ensemble that is left forward their client port to the other one. Only with `live`. */
  readonly forwards?: true;
}

/**
 * Whether the whole ensemble is copied. Then the side that is joined gets the data before it starts. Otherwise both
 * sides serve all the time.
 */
export function movesAll({ strategy }: Pick<Route, "strategy">): boolean {
  return strategy === "live" || strategy === "snapshot";
}

/** Whether other clients use one of the two ensembles. Then stopping the side that is left does not fence a consumer. */
export function isShared({ fromKeepsServing, toServesOthers }: Route): boolean {
  return fromKeepsServing || toServesOthers;
}

/** `live`, `tree /pegasus/onebox` */
export function formatStrategy({ strategy, roots = [] }: Route): string {
  return [strategy, ...roots].join(" ");
}
