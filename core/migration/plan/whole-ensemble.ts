/** Selects the plan for a move that copies the whole ensemble. A live rollback may have fallen back to a snapshot. */
import type { Plan } from "../../engine/step";
import { isLiveMove, type MoveArgs, type MoveFacts } from "../../zookeeper/steps/definition/move";
import { planLiveMove } from "./live";
import { planSnapshotMove } from "./snapshot";

export function planMove(move: MoveArgs, facts: MoveFacts): Plan {
  return isLiveMove(move) ? planLiveMove(move, facts) : planSnapshotMove(move, facts);
}
