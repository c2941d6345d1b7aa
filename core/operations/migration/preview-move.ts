/** Previews a new move, as `actions/new-move.ts` will make it. */
import type { ActiveSide } from "../../engine/operation";
import { isTargetUnused } from "../../migration/declared-consumers/target-unused";
import type { Caller } from "../../migration/session/progress";
import { chooseMoveMethod } from "../../migration/state/move-method";
import { previewNewMigration } from "./preview-new-migration";
import type { Preview, PreviewContext } from "./preview-result";
import { previewRollback } from "./preview-rollback";
import { previewUndoOfUnusedMove } from "./preview-unfinished";

export async function previewMove(context: PreviewContext, to: ActiveSide, caller: Caller): Promise<Preview> {
  // If no client has used the target, the migration can be undone instead of rolled back.
  const method = await chooseMoveMethod(context.history, to, () => isTargetUnused(context));
  if (method.kind === "undo") return previewUndoOfUnusedMove(context, method.run);
  if (to === "target") return previewNewMigration(context, caller);
  return previewRollback(context, caller);
}
