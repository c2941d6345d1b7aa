/** The one thing that `next.ts` needs to know from the hosts. */
import { backUpData } from "../../zookeeper/steps/undo/back-up-data";
import { touchedSince } from "./untouched";
import { mayHaveWritten } from "./consumers";
import type { Context } from "./context";

/**
 * Whether nobody has used the target yet. A target that got all the data must show this by its zxid. If it got only a
 * part, it serves others too. Then only the declared consumers count, and none of them was repointed.
 */
export async function isUnused(context: Context): Promise<boolean> {
  const { runtime, args, history } = context;
  const target = runtime.ensemble("target");
  const work = await Promise.all(
    args.consumers.map((consumer) => mayHaveWritten(context, consumer, "target")),
  );
  if (work.includes(true)) return false;
  const seen = await touchedSince(history.undoable, target);
  const gotAll = history.undoable && backUpData.isIn(history.undoable.plan);
  return gotAll ? seen === "untouched" : args.consumers.length > 0;
}
