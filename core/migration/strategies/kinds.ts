/** All strategies, by the name that a route has. */
import type { StrategyName } from "../../engine/route";
import { live } from "./live";
import { none } from "./none";
import { snapshot } from "./snapshot";
import type { Strategy } from "./strategy";
import { tree } from "./tree";

export const STRATEGIES: Readonly<Record<StrategyName, Strategy>> = { live, snapshot, tree, none };
