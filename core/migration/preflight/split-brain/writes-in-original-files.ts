/**
 * Reads the clients' writes on a server that a move has copied the data from, and has then stopped. Such a server still has
 * its *original* files. Its log should end at the last transaction that the move has copied, which the journal records. That
 * transaction is the *baseline*: anything after it was written because somebody has started the server again.
 */
import type { Run } from "../../../engine/journal";
import { getOppositeSide, type ActiveSide } from "../../../engine/operation";
import { getEpoch } from "../../../zookeeper/protocol/files/zxid-order";
import type { WriteBaseline } from "../../../zookeeper/server/data/logged-writes";
import type { Server } from "../../../zookeeper/server/ensemble";
import { readServerWrites, type Writes } from "../../../zookeeper/server/writes-since";
import { cutover } from "../../../zookeeper/steps/cutover/cutover";
import { pin } from "../../../zookeeper/steps/cutover/pin";
import { seed } from "../../../zookeeper/steps/seed/seed";
import { tail } from "../../../zookeeper/steps/tail/tail";
import type { History } from "../../state/history";

/**
 * @param move the move that has stopped the server's ensemble, if there is one
 * @param baseline without a baseline, the result is `unknown`
 */
export function readWritesInOriginalFiles(
  server: Server,
  move: Run | undefined,
  baseline: WriteBaseline | undefined,
): Promise<Writes> {
  if (baseline && hasMissedPin(move, server)) return readServerWrites(server, toEndOfEpoch(baseline));
  return readServerWrites(server, baseline);
}

/**
 * Whether the move has pinned a quorum without this server. The server's log may then go beyond the baseline, as the log of
 * a leader that lost power does. Those extra proposals were never acknowledged to a client: that takes a quorum, every quorum
 * includes a pinned server, and the logs of the pinned servers end at the baseline.
 */
function hasMissedPin(move: Run | undefined, { name }: Server): boolean {
  if (!move) return false;
  // A live move pins within its cutover, and a move by snapshot in a step of its own.
  const pinningStep = cutover.isIn(move.plan) ? cutover : pin;
  const pinned = pinningStep.findResult(move)?.pinned;
  return pinned !== undefined && !pinned.includes(name);
}

/**
 * Returns the baseline of a side, according to the last finished move away from it.
 * @returns undefined if there is no such move, or if that move has not copied the whole ensemble
 */
export function findWriteBaseline(history: History, side: ActiveSide): WriteBaseline | undefined {
  const move = history.findLastMoveTo(getOppositeSide(side));
  if (!move) return undefined;
  const lastCopied = findLastCopiedTransaction(move);
  if (!lastCopied) return undefined;
  // A rollback, unlike a migration, may run with the operator's consent to leave the latest writes behind on the target.
  // The baseline is then the end of the epoch, so that those writes are not reported as a new loss.
  const seedParams = seed.findParams(move.plan);
  const wereLaterWritesGivenUp = side === "target" && seedParams?.acceptsLoss;
  return wereLaterWritesGivenUp ? toEndOfEpoch(lastCopied) : lastCopied;
}

/** The step `tail` copies the last transactions. Its `lastZxid` is the last zxid of the ensemble that it copies from. */
export function findLastCopiedTransaction(move: Run): WriteBaseline | undefined {
  const zxid = tail.findResult(move)?.lastZxid;
  return zxid === undefined ? undefined : { zxid };
}

/**
 * Moves a baseline past all transactions of its epoch. That hides no write on servers that were started again, because
 * they first elect a leader, which begins a later epoch. The epoch is the upper 32 bits of a zxid.
 */
export function toEndOfEpoch({ zxid }: WriteBaseline): WriteBaseline {
  const nextEpoch = getEpoch(BigInt(zxid)) + 1n;
  return { zxid: String((nextEpoch << 32n) - 1n) };
}
