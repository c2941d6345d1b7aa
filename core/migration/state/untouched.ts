/**
 * Detects whether a client has opened a session or written on an ensemble since the ensemble was verified.
 *
 * Only an untouched destination allows a plain undo, in which the other side restarts on its own files. Otherwise an
 * undeclared client may have written, and its acknowledged writes must be copied back.
 */
import type { Run } from "../../engine/journal";
import { findHighestZxid } from "../../zookeeper/protocol/srvr";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { cutover } from "../../zookeeper/steps/cutover/cutover";
import { keepSessions } from "../../zookeeper/steps/cutover/keep-sessions";
import { verifyTree } from "../../zookeeper/steps/verify/verify-tree";

/** @param move the move that copied the data to this ensemble */
export async function detectUseSinceMove(
  move: Run | undefined,
  ensemble: Ensemble,
): Promise<"untouched" | "touched" | "unknown"> {
  // If the move preserved sessions, assume that the ensemble is in use: those clients may write at any moment.
  if (move && keepSessions.isIn(move.plan)) return "touched";
  // A live destination is verified while the relay is still writing, so compare with its zxid at the cutover instead.
  const before = verifyTree.findResult(move)?.zxidAfterProof ?? findCutoverZxid(move);
  if (before === undefined) return "unknown";
  const zxid = findHighestZxid(await ensemble.status());
  if (zxid === undefined) return "unknown";
  return zxid === BigInt(before) ? "untouched" : "touched";
}

function findCutoverZxid(move: Run | undefined): string | undefined {
  return move && cutover.isIn(move.plan) ? cutover.findResult(move)?.zxid : undefined;
}
