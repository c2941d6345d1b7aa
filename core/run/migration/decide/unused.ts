/** The one thing that `next.ts` needs to know from the hosts. */
import { touchedSince } from "../../../zookeeper/snapshot/untouched";
import { worksOn } from "../../consumers/consumers";
import type { Context } from "../context";
import { sideOf } from "../sides";

/**
 * Whether nobody has used the target yet. If no server of the target answers, only the declared consumers count,
 * and none of them was repointed.
 */
export async function isUnused(context: Context): Promise<boolean> {
  const { world, desired, history } = context;
  const target = sideOf(desired.target);
  const work = await Promise.all(desired.consumers.map((consumer) => worksOn(context, consumer, target)));
  if (work.includes(true)) return false;
  const seen = await touchedSince(history.undoable, world, target);
  return seen === "untouched" || (seen === "unknown" && desired.consumers.length > 0);
}
