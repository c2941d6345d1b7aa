/** Tells from the plans of a migration's runs what a move has meant for one consumer. */
import type { Run } from "../journal";
import { listPhaseSteps, listSteps } from "../step";

/**
 * Whether the move pauses the consumer only for the cutover, because it forwards the old addresses and fences nothing of the
 * consumer. That includes consumers declared later.
 */
export function resumesAtCutover({ plan }: Pick<Run, "plan">, consumer: string): boolean {
  const fence = listPhaseSteps(plan, "fence");
  return plan.route?.forwards === true && !fence.some(({ params }) => params["consumer"] === consumer);
}

/**
 * Whether the consumer was declared only after a migration without forwarding. No run knows what the move has meant for it,
 * so it has no pause that could be stated.
 * @param runs all runs of the migration, including `move`
 */
export function isAddedAfterMove(runs: readonly Run[], move: Run, consumer: string): boolean {
  const { operation } = move.plan;
  const isMigration = operation.kind === "move" && operation.to === "target";
  if (!isMigration || resumesAtCutover(move, consumer)) return false;
  const runsUpToMove = runs.slice(0, runs.indexOf(move) + 1);
  return !runsUpToMove.some((run) => involvesConsumer(run, consumer));
}

/** Whether the run repoints the consumer, or is a move with a step for it. */
export function involvesConsumer({ plan }: Run, consumer: string): boolean {
  if (plan.operation.kind === "repoint") return plan.operation.consumer === consumer;
  return (
    plan.operation.kind === "move" && listSteps(plan).some(({ params }) => params["consumer"] === consumer)
  );
}
