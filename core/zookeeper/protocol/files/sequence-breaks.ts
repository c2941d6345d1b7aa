/**
 * Finds the places where the zxids in a log show that it lacks transactions, or has some out of order.
 *
 * A *jump* is any place where a zxid is not followed by the next number. Two kinds of jump are harmless, and any other is a
 * *break*:
 * - The start of a new epoch.
 * - An exact *repeat*. A 3.7.1 follower that rejoins its ensemble under load may log the same transactions again. Replaying
 *   them twice gives the same tree, just like replaying them over a fuzzy snapshot that already holds them
 *   (`FileTxnSnapLog.processTransaction`).
 *
 *     1 2 3 4 | 2 3 4 5     an exact repeat
 *     1 2 3 4 | 2 | 4 5     a break, because the repeat omits 3
 *     1 2 3 4 | 2 3         a break, because the repeat does not get back to 4
 */
import type { LogVerdict, ZxidJump } from "./log";

/** Returns those jumps of a log that are breaks. */
export function findSequenceBreaks({ firstZxid = 0n, lastZxid = 0n, jumps }: LogVerdict): ZxidJump[] {
  const breaks: ZxidJump[] = [];
  const history = new LoggedHistory(firstZxid);
  for (const jump of jumps) {
    history.advanceTo(jump.from);
    if (jump.kind === "backwards") {
      if (!beginsExactRepeat(jump, history, lastZxid)) breaks.push(jump);
    } else if (history.isRepeatingAt(jump.from)) {
      // A repeat may jump forwards only where the original did.
      if (!history.hasForwardJump(jump)) breaks.push(jump);
    } else {
      history.addForwardJump(jump);
      if (jump.kind !== "new-epoch") breaks.push(jump);
    }
  }
  return breaks;
}

/** @param lastZxid the zxid with which the whole log ends */
function beginsExactRepeat(backwardJump: ZxidJump, history: LoggedHistory, lastZxid: bigint): boolean {
  const repeatsLoggedTxn = history.has(backwardJump.to);
  // The jump may also end an earlier repeat, which must not have run on into zxids that the original had skipped.
  const followsLoggedTxn = history.has(backwardJump.from);
  const getsBackToHighest = lastZxid >= history.highestZxid;
  return repeatsLoggedTxn && followsLoggedTxn && getsBackToHighest;
}

/** The zxids that a log has had so far: all from the first to the highest, except those that a forward jump has skipped. */
class LoggedHistory {
  highestZxid: bigint;
  private readonly forwardJumps: ZxidJump[] = [];

  constructor(private readonly firstZxid: bigint) {
    this.highestZxid = firstZxid;
  }

  /** Notes that the log has counted up to `zxid` since its last jump. */
  advanceTo(zxid: bigint): void {
    if (zxid > this.highestZxid) this.highestZxid = zxid;
  }

  addForwardJump(jump: ZxidJump): void {
    this.forwardJumps.push(jump);
  }

  /** If the log stands at a lower zxid than it has had before, it has jumped backwards and not caught up yet. */
  isRepeatingAt(zxid: bigint): boolean {
    return zxid < this.highestZxid;
  }

  has(zxid: bigint): boolean {
    if (zxid < this.firstZxid || zxid > this.highestZxid) return false;
    const wasSkipped = this.forwardJumps.some(({ from, to }) => from < zxid && zxid < to);
    return !wasSkipped;
  }

  hasForwardJump({ from, to }: ZxidJump): boolean {
    return this.forwardJumps.some((jump) => jump.from === from && jump.to === to);
  }
}
