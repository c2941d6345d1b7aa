/**
 * Tells whether an ensemble is unchanged since it was verified: nobody has opened a session or written.
 *
 * Only then may a move be undone by letting the other side continue with its own files. Otherwise a client that
 * nobody declared may have written, and its acknowledged writes must be moved back too.
 */
import type { Run } from "../../engine/journal";
import { highestZxid } from "../../zookeeper/protocol/srvr";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { cutover } from "../../zookeeper/steps/cutover/cutover";
import { keepSessions } from "../../zookeeper/steps/cutover/kept-sessions";
import { verifyTree } from "../../zookeeper/steps/verify/verify-tree";

/** @param move the one that brought the data there */
export async function touchedSince(
  move: Run | undefined,
  ensemble: Ensemble,
): Promise<"untouched" | "touched" | "unknown"> {
  // Clients that kept their sessions may write at any moment.
  if (move && keepSessions.isIn(move.plan)) return "touched";
  // An ensemble that followed live was verified while the relay still wrote there. So we compare with its zxid at the
  // cutover.
  const before = verifyTree.resultIn(move)?.zxidAfterProof ?? cutOverAt(move);
  if (before === undefined) return "unknown";
  const zxid = highestZxid(await ensemble.status());
  if (zxid === undefined) return "unknown";
  return zxid === BigInt(before) ? "untouched" : "touched";
}

function cutOverAt(move: Run | undefined): string | undefined {
  return move && cutover.isIn(move.plan) ? cutover.resultIn(move)?.zxid : undefined;
}
