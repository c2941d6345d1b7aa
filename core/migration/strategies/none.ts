/** Moves no data: the consumer rebuilds its own. The ensemble that it leaves need not serve any more. */
import { z } from "zod";
import { checkQuorumServes } from "../../zookeeper/snapshot/observe";
import { silentIn, withFlags } from "../sides";
import type { Strategy, StrategyKind } from "./strategy";
import { planPart } from "./tree";

const schema = z.strictObject({ kind: z.literal("none").describe("nothing is copied") });

export const none = {
  name: "none",
  schema,
  description: "{ kind: none } (the consumer rebuilds its own)",
  create: () => moveNothing,
} satisfies StrategyKind<z.output<typeof schema>>;

const moveNothing: Strategy = {
  says: "none",
  carries: "nothing",
  movesAll: false,
  check: () => [],
  plan: (move, { ensemble }) => planPart(move, [], silentIn(ensemble)),
  offline: (move) => planPart(move, []),
  async observeRollback({ desired }, { source, target }) {
    return {
      problems: checkQuorumServes(source),
      source: withFlags(desired.source, source),
      plan: (move) => planPart(move, [], silentIn(source, target)),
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
