/**
 * Finds the places where the zxids in a log are out of sequence.
 *
 * Neither a new epoch nor an exact repeat is a break. A 3.7.1 follower that rejoins its ensemble under load may log the
 * same transactions again. Replaying them twice gives the same tree, just like replaying them over a fuzzy snapshot
 * that already holds them (`FileTxnSnapLog.processTransaction`). This holds only if the repeat omits nothing, adds
 * nothing, and reaches the highest zxid that was logged before.
 */
import type { LogVerdict, ZxidJump } from "./log";

export function findSequenceBreaks({ firstZxid = 0n, lastZxid = 0n, steps }: LogVerdict): ZxidJump[] {
  const breaks: ZxidJump[] = [];
  /** The forward jumps, in the order in which they were first logged. */
  const jumps: ZxidJump[] = [];
  let highest = firstZxid;
  const wasLogged = (zxid: bigint) =>
    firstZxid <= zxid && zxid <= highest && !jumps.some(({ after, found }) => after < zxid && zxid < found);

  for (const step of steps) {
    const { kind, after, found } = step;
    const inRepeat = after < highest;
    if (!inRepeat) highest = after;
    if (kind === "backwards") {
      if (!wasLogged(after) || !wasLogged(found) || lastZxid < highest) breaks.push(step);
    } else if (inRepeat) {
      if (!jumps.some((jump) => jump.after === after && jump.found === found)) breaks.push(step);
    } else {
      jumps.push(step);
      if (kind === "gap") breaks.push(step);
    }
  }
  return breaks;
}
