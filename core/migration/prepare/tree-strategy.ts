/** Copies a part of the tree over the network (`core/zookeeper/tree/`), while both ensembles keep serving others. */
import type { Problem } from "../../engine/errors";
import { Refusal } from "../../engine/errors";
import type { Plan } from "../../engine/step";
import { checkQuorumServes } from "../../zookeeper/observation/donor";
import { createNamespace, maskedAclError, surveyTree } from "../../zookeeper/tree";
import { planTreeMove } from "../plan/tree";
import { planTargetStart } from "../../zookeeper/steps/tree/start-target";
import type { MigrationFacts } from "../preflight/facts";
import { formatBytesUpperBound, formatCountUpperBound, roundUpToBound } from "../plan/bounds";
import { findNonServingServerNames, applyObservedTraits } from "../state/sides";
import type { DataMove, Strategy } from "./strategy";
import { createMoveOperation } from "../../engine/operation";
import { createDigestCredentialsReader } from "../../zookeeper/steps/tree/tree-args";

export const tree: Strategy = {
  check: (_args, { ensemble }) => checkQuorumServes(ensemble),
  plan: planPartialMigration,
  offline: (move) => planPartialMove(move),
  async observeRollback({ runtime }, { source, target }) {
    return {
      problems: [...checkQuorumServes(source), ...checkQuorumServes(target).map(addRecoveryAdvice)],
      source: applyObservedTraits(runtime.ensemble("source"), source),
      plan: (move) => planPartialMove(move, findNonServingServerNames(source, target)),
    };
  },
  async review({ runtime }, { consumers }, { roots = [] }) {
    const { servers } = runtime.ensemble("source");
    const namespace = createNamespace({
      name: "source",
      servers,
      digest: createDigestCredentialsReader(runtime),
    });
    const left = new Set(consumers.flatMap(({ facts }) => facts?.excludedPaths ?? []));
    const survey = await surveyTree(namespace, roots, { excluded: (path) => left.has(path) });
    if (survey.masked.length > 0)
      throw new Refusal(survey.masked.flatMap((path) => maskedAclError(namespace, path).problems));
    const copy = Math.ceil(8 + roundUpToBound(survey.znodes) / 20_000);
    const size = `under ${formatCountUpperBound(survey.znodes)} znodes, under ${formatBytesUpperBound(survey.bytes)}`;
    return {
      size: `${roots.join(", ")}: ${size}`,
      data: `below ${roots.join(", ")}: ${size}; ephemerals stay behind`,
      cannotMove: [],
      pause: `about ${copy} s without meta servers`,
      pauseParts: "stop 1 s, copy the rest and compare it, start 5 s",
    };
  },
};

export function planPartialMigration(move: DataMove, { ensemble, stoppedTarget }: MigrationFacts): Plan {
  const plan = planPartialMove(move, findNonServingServerNames(ensemble));
  return stoppedTarget
    ? { ...plan, stages: [...planTargetStart(move.to, stoppedTarget), ...plan.stages] }
    : plan;
}

/**
 * Plans a move of subtrees, or of no data.
 * @param silent servers that are not serving although a quorum is. The move skips them.
 */
export function planPartialMove(
  { route, from, to, excluded, consumerFence: fence }: DataMove,
  silent?: ReadonlySet<string>,
): Plan {
  const { roots = [] } = route;
  return {
    ...planTreeMove({
      operation: createMoveOperation(route.to),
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

/** Adds the advice to rebuild the metadata from Pegasus's replica servers, whose data is newer than the source's. */
function addRecoveryAdvice(problem: Problem): Problem {
  const recovery =
    "If it is lost for good, set strategy { kind: none }, method recover and active: source. That rebuilds the " +
    "metadata on the source from the replica servers.";
  return { ...problem, fix: `${problem.fix} ${recovery}` };
}
