/** Copies a part of the tree over the network (`core/zookeeper/tree/`), while both ensembles keep serving others. */
import { excludedBy } from "../state/consumers";
import type { Problem } from "../../engine/errors";
import { Refusal } from "../../engine/errors";
import type { Plan } from "../../engine/step";
import { checkQuorumServes } from "../../zookeeper/observation/donor";
import { namespaceOn, refuseMasked, surveyTree } from "../../zookeeper/tree";
import { planTreeMove } from "./tree";
import { planTargetStart } from "../../zookeeper/steps/tree/start-target";
import type { ForwardFacts } from "../preflight/facts";
import { formatBytes, formatCount, upperBound } from "./bounds";
import { silentIn, withFlags } from "../state/sides";
import type { DataMove, Strategy } from "./strategy";
import { moveTo } from "../../engine/operation";
import { digestsIn } from "../../zookeeper/steps/tree/tree-args";

export const tree: Strategy = {
  check: (_args, { ensemble }) => checkQuorumServes(ensemble),
  plan: planPartForward,
  offline: (move) => planPart(move),
  async observeRollback({ runtime }, { source, target }) {
    return {
      problems: [...checkQuorumServes(source), ...checkQuorumServes(target).map(orRecover)],
      source: withFlags(runtime.ensemble("source"), source),
      plan: (move) => planPart(move, silentIn(source, target)),
    };
  },
  async review({ runtime }, { consumers }, { roots = [] }) {
    const { servers } = runtime.ensemble("source");
    const namespace = namespaceOn({ name: "source", servers, digest: digestsIn(runtime) });
    const left = new Set(consumers.flatMap(excludedBy));
    const survey = await surveyTree(namespace, roots, { excluded: (path) => left.has(path) });
    if (survey.masked.length > 0)
      throw new Refusal(survey.masked.flatMap((path) => refuseMasked(namespace, path).problems));
    const copy = Math.ceil(8 + upperBound(survey.znodes) / 20_000);
    const size = `under ${formatCount(survey.znodes)} znodes, under ${formatBytes(survey.bytes)}`;
    return {
      size: `${roots.join(", ")}: ${size}`,
      data: `below ${roots.join(", ")}: ${size}; ephemerals stay behind`,
      cannotMove: [],
      pause: `about ${copy} s without meta servers`,
      pauseParts: "stop 1 s, copy the rest and compare it, start 5 s",
    };
  },
};

export function planPartForward(move: DataMove, { ensemble, stoppedTarget }: ForwardFacts): Plan {
  const plan = planPart(move, silentIn(ensemble));
  return stoppedTarget
    ? { ...plan, stages: [...planTargetStart(move.to, stoppedTarget), ...plan.stages] }
    : plan;
}

/**
 * Plans a move of subtrees, or of no data.
 * @param silent servers that are not serving although a quorum is. The move skips them.
 */
export function planPart(
  { route, from, to, excluded, consumerFence: fence }: DataMove,
  silent?: ReadonlySet<string>,
): Plan {
  const { roots = [] } = route;
  return {
    ...planTreeMove({
      operation: moveTo(route.to),
      from,
      to,
      silent,
      roots,
      excluded,
      fence,
    }),
    route,
  };
}

/** Pegasus's replica servers hold newer data than the source's old metadata, and enough to rebuild it. */
function orRecover(problem: Problem): Problem {
  const recovery =
    "If it is lost for good, set strategy { kind: none }, method recover and active: source. That rebuilds the " +
    "metadata on the source from the replica servers.";
  return { ...problem, fix: `${problem.fix} ${recovery}` };
}
