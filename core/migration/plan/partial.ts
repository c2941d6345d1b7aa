/** Plans the strategies `tree` and `none`, during which both ensembles keep serving other clients. */
import { createMoveOperation } from "../../engine/operation";
import { buildStages, type Plan } from "../../engine/step";
import { removeForwardingStep } from "../../zookeeper/steps/forwarding/steps";
import { planTargetStart } from "../../zookeeper/steps/tree/start-target";
import type { MigrationFacts } from "../preflight/facts";
import { findNonServingServerNames } from "../state/sides";
import type { DataMove } from "./data-move";
import { planTreeMove } from "./tree";

export function planPartialMigration(move: DataMove, { ensemble, stoppedTarget }: MigrationFacts): Plan {
  const plan = planPartialMove(move, findNonServingServerNames(ensemble));
  // After a live rollback, the target's addresses still lead to the source.
  const unforward = buildStages(
    "prepare",
    move.to.mayForward ? move.to.servers.map(removeForwardingStep) : [],
  );
  const start = stoppedTarget ? planTargetStart(move.to, stoppedTarget) : [];
  return { ...plan, stages: [...unforward, ...start, ...plan.stages] };
}

/**
 * Plans a move of subtrees, or of no data.
 * @param silent servers that are not serving although a quorum is. The move skips them.
 */
export function planPartialMove(
  { route, from, to, excluded, consumerFence }: DataMove,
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
      fence: consumerFence,
    }),
    route,
  };
}
