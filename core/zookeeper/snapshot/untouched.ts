/**
 * Tells whether an ensemble is unchanged since it was proven: nobody has opened a session or written.
 *
 * Only then may a move be undone by letting the other side continue with its own files. Otherwise a client that
 * nobody declared may have written, and its acknowledged writes must be moved back too.
 */
import type { Run } from "../../engine/journal";
import type { World } from "../../transports/contract";
import { highestZxid } from "../ask";
import type { Ensemble } from "../side";
import { keepSessions } from "../live/kept-sessions";
import { redirect } from "../live/redirect";
import { cutover } from "../live/cutover";
import { verifyTree } from "./verify-tree";

/** @param move the one that brought the data there */
export async function touchedSince(
  move: Run | undefined,
  world: World,
  ensemble: Ensemble,
): Promise<"untouched" | "touched" | "unknown"> {
  // Clients that switched by themselves may write at any moment.
  if (move && (keepSessions.argsIn(move.plan) || redirect.argsIn(move.plan))) return "touched";
  // An ensemble that followed live was proven while the relay still wrote there. So we compare with its zxid at the
  // switch.
  const before = verifyTree.resultIn(move)?.zxidAfterProof ?? switchedAt(move);
  if (before === undefined) return "unknown";
  const zxid = await highestZxid(world, ensemble);
  if (zxid === undefined) return "unknown";
  return zxid === BigInt(before) ? "untouched" : "touched";
}

function switchedAt(move: Run | undefined): string | undefined {
  return move && cutover.argsIn(move.plan) && cutover.resultIn(move)?.zxid;
}
