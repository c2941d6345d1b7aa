/** All strategies, keyed by `Route.strategy`. */
import type { StrategyName } from "../../engine/route";
import { live } from "./live-strategy";
import { none } from "./none-strategy";
import { snapshot } from "./snapshot-strategy";
import type { Strategy } from "./strategy";
import { tree } from "./tree-strategy";

export const STRATEGIES: Readonly<Record<StrategyName, Strategy>> = { live, snapshot, tree, none };
