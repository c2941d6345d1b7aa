/**
 * Finds a finished migration that can still be undone, instead of being rolled back. A partial migration leaves the source
 * serving. So until somebody has used the target, the source has all the data, and nothing needs to be copied back. Pure.
 */
import type { Run } from "../../engine/journal";
import type { Move } from "../../engine/operation";
import { movesWholeEnsemble } from "../../engine/route";
import { isDone, type OperationRun } from "./operation-run";
import { mayConsumerUseTarget } from "./repointings";

/**
 * @param moves all moves, finished or not, oldest first
 * @param runsSinceMove the runs after the last finished move
 */
export function findUndoableMove(
  moves: readonly OperationRun<Move>[],
  runsSinceMove: readonly Run[],
): Run | undefined {
  // Only the very last move qualifies. If a rollback has been attempted after it, then the target was in use by then, even if
  // that attempt was undone.
  const move = moves.at(-1);
  if (!move || !isDone(move) || move.plan.operation.to !== "target") return undefined;
  // If an earlier undo has found that it would lose data, it has stopped, and has marked the run as `kept`.
  if (move.kept) return undefined;
  const { route } = move.plan;
  const hasLeftSourceServing = route !== undefined && !movesWholeEnsemble(route);
  return hasLeftSourceServing && !mayConsumerUseTarget(runsSinceMove) ? move : undefined;
}
