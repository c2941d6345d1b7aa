/**
 * The `none` strategy moves no data, because the consumer rebuilds its own. The abandoned ensemble need not be serving.
 */
import { checkQuorumServes } from "../../zookeeper/observation/donor";
import { silentIn, withFlags } from "../state/sides";
import type { Strategy } from "./strategy";
import { planPart, planPartForward } from "./tree-strategy";

export const none: Strategy = {
  check: () => [],
  plan: planPartForward,
  offline: (move) => planPart(move),
  async observeRollback({ runtime }, { source, target }) {
    return {
      problems: checkQuorumServes(source),
      source: withFlags(runtime.ensemble("source"), source),
      plan: (move) => planPart(move, silentIn(source, target)),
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
