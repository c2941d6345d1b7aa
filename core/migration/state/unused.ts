/** The only fact that `next.ts` needs from the hosts. */
import { backUpData } from "../../zookeeper/steps/undo/back-up-data";
import { detectUseSinceMove } from "./untouched";
import { mayHaveWritten } from "./consumers";
import type { MigrationContext } from "./context";

/**
 * Whether no client has used the target yet. After a whole-ensemble move, the target's zxid must be unchanged. After a
 * partial move the target also serves other clients, so only the declared consumers count, none of which was repointed.
 */
export async function isTargetUnused(context: MigrationContext): Promise<boolean> {
  const { runtime, args, history } = context;
  const target = runtime.ensemble("target");
  const work = await Promise.all(
    args.consumers.map((consumer) => mayHaveWritten(context, consumer, "target")),
  );
  if (work.includes(true)) return false;
  const seen = await detectUseSinceMove(history.undoableMove, target);
  const gotAll = history.undoableMove && backUpData.isIn(history.undoableMove.plan);
  return gotAll ? seen === "untouched" : args.consumers.length > 0;
}
