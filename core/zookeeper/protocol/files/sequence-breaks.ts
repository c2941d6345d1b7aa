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
 * In these examples, `|` marks a jump, and a1 is the first zxid of the epoch a:
 *
 *     a1 a2 a3 a4 | a2 a3 a4 a5          an exact repeat
 *     a1 a2 | b1 | a2 | b1 b2            an exact repeat, which changes the epoch where the original did
 *     a1 a2 a3 a4 | a2 | a4 a5           a break, because the repeat omits a3
 *     a1 a2 a3 a4 | a2 a3                a break, because the repeat does not get back to a4
 *     a1 a2 | b1 | a2 a3 | a2 | b1       a break, because the first repeat adds a3, which the original did not have
 */
import type { LogVerdict, ZxidJump } from "./log";

/** Returns those jumps of a log that are breaks. */
export function findSequenceBreaks({ firstZxid = 0n, lastZxid = 0n, jumps }: LogVerdict): ZxidJump[] {
  const breaks: ZxidJump[] = [];
  const history = new LoggedHistory(firstZxid);
  for (const jump of jumps) {
    history.advanceTo(jump.from);
    const role = classifyJump(jump, history, lastZxid);
    if (role === "new epoch" || role === "gap") history.addForwardJump(jump);
    if (role === "gap" || role === "inexact repeat") breaks.push(jump);
  }
  return breaks;
}

type JumpRole = "new epoch" | "gap" | "exact repeat" | "inexact repeat";

/** @param lastZxid the zxid with which the whole log ends */
function classifyJump(jump: ZxidJump, history: LoggedHistory, lastZxid: bigint): JumpRole {
  if (jump.kind === "backwards")
    return beginsExactRepeat(jump, history, lastZxid) ? "exact repeat" : "inexact repeat";
  // Within a repeat, the log may jump forwards only where the original did (examples 2 and 3).
  if (history.isRepeatingAt(jump.from))
    return history.hasForwardJump(jump) ? "exact repeat" : "inexact repeat";
  return jump.kind === "new-epoch" ? "new epoch" : "gap";
}

function beginsExactRepeat({ from, to }: ZxidJump, history: LoggedHistory, lastZxid: bigint): boolean {
  const beginsWithLoggedTxn = history.has(to);
  // If the jump ends an earlier repeat, that repeat must not have added a transaction (example 5).
  const followsLoggedTxn = history.has(from);
  // Example 4. Only the end of the whole log matters: if another repeat interrupts this one, that repeat has to catch up instead.
  const catchesUp = lastZxid >= history.highestZxid;
  return beginsWithLoggedTxn && followsLoggedTxn && catchesUp;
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
