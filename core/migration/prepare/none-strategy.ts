/**
 * The `none` strategy moves no data, because the consumer rebuilds its own. The abandoned ensemble need not be serving.
 */
import { checkQuorumServes } from "../../zookeeper/observation/donor";
import { findNonServingServerNames, applyObservedTraits } from "../state/sides";
import type { Strategy } from "./strategy";
import { planPartialMove, planPartialMigration } from "./tree-strategy";

export const none: Strategy = {
  check: () => [],
  plan: planPartialMigration,
  offline: (move) => planPartialMove(move),
  async observeRollback({ runtime }, { source, target }) {
    return {
      problems: checkQuorumServes(source),
      source: applyObservedTraits(runtime.ensemble("source"), source),
      plan: (move) => planPartialMove(move, findNonServingServerNames(source, target)),
    };
  },
  async review() {
    return {
      size: "nothing",
      data: "nothing: the consumer rebuilds its own",
      cannotMove: [],
      pause: "from the stop of the meta servers until every partition is healthy",
      pauseParts: "the wait for the leases, and then about as long again",
    };
  },
};
