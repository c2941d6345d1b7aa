/**
 * Decides what `pulumi-zookeeper recover` and the background recovery do with an unfinished move. Unlike `pulumi up`
 * (`next.ts`), they have no goal, except that writes resume. `state-table.ts` has the rule for each state. Pure.
 */
import type { Move } from "../../engine/operation";
import { listPausedConsumers, type MigrationContext } from "./context";
import type { OperationRun } from "./operation-run";
import { MOVE_STATES } from "./state-table";

export interface RecoveryAction {
  readonly kind: "finish" | "undo" | "finish or undo";
  readonly run: OperationRun<Move>;
}

/** @returns undefined if no move keeps anybody from writing */
export function decideRecovery(context: MigrationContext): RecoveryAction | undefined {
  const move = context.history.unfinishedMove;
  if (!move) return undefined;
  const { recover } = MOVE_STATES[move.state];
  if (recover === "nothing") return undefined;
  if (recover !== "undo if a consumer waits") return { kind: recover, run: move.run };
  // No consumer can be repointed while a move is unfinished.
  return listPausedConsumers(context).length > 0 ? { kind: "undo", run: move.run } : undefined;
}
