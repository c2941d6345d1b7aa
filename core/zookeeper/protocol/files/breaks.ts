/**
 * Finds the places where a log does not go on in order.
 *
 * A new epoch is no break, and neither is an exact repeat. A follower of 3.7.1 that rejoins its ensemble under load may
 * go back in its log and write the same transactions again. Replaying them twice gives the same tree, for the same
 * reason as replaying them over a fuzzy snapshot that already holds them (`FileTxnSnapLog.processTransaction`). That is
 * true only if the repeat leaves nothing out, adds nothing, and reaches the place where the log was.
 */
import type { LogVerdict, ZxidStep } from "./log";

export function breaksIn({ firstZxid = 0n, lastZxid = 0n, steps }: LogVerdict): ZxidStep[] {
  const breaks: ZxidStep[] = [];
  /** The steps forward, as they were first logged. */
  const jumps: ZxidStep[] = [];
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
