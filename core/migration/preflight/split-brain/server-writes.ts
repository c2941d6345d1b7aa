/**
 * Reads the clients' writes in the logs of one server of an abandoned ensemble. The difficulty is to know where the
 * clients' part of the log begins, which depends on where the server's files came from:
 *
 * - Normally the server has its *original* files, from which a move has copied the data to the other ensemble.
 * - A later, unfinished move back to the server may have replaced them with *copied* files.
 *
 * A move copies a snapshot (the step `seed`), and then the last transactions (the step `tail`).
 */
import { ABSENT } from "../../../engine/fact";
import type { Run } from "../../../engine/journal";
import { getEpoch, maxZxid } from "../../../zookeeper/protocol/files/zxid-order";
import type { WriteBaseline } from "../../../zookeeper/server/data/changes-after";
import type { Server } from "../../../zookeeper/server/ensemble";
import {
  readClientWritesOnReplica,
  readServerWrites,
  type Writes,
} from "../../../zookeeper/server/writes-since";
import { cutover } from "../../../zookeeper/steps/cutover/cutover";
import { pin } from "../../../zookeeper/steps/cutover/pin";
import { replicate } from "../../../zookeeper/steps/cutover/replicate";
import { seed } from "../../../zookeeper/steps/seed/seed";
import { tail } from "../../../zookeeper/steps/tail/tail";

/**
 * @param move the move that has abandoned the server's ensemble
 * @param lastCopied the last transaction that the move has copied. If it is undefined, the result is `unknown`
 */
export function readWritesInOriginalFiles(
  server: Server,
  move: Run | undefined,
  lastCopied: WriteBaseline | undefined,
): Promise<Writes> {
  if (lastCopied && hasMissedPin(move, server)) return readServerWrites(server, toEndOfEpoch(lastCopied));
  return readServerWrites(server, lastCopied);
}

/**
 * Whether the move has pinned a quorum without this server. The server's log may then go beyond the copied zxid, as the log of
 * a leader that lost power does. Those extra proposals were never acknowledged to a client: that takes a quorum, every quorum
 * includes a pinned server, and the logs of the pinned servers end at the copied zxid.
 */
function hasMissedPin(move: Run | undefined, { name }: Server): boolean {
  if (!move) return false;
  // A live move pins within its cutover, and a move by snapshot in a step of its own.
  const pinningStep = cutover.isIn(move.plan) ? cutover : pin;
  const pinned = pinningStep.findResult(move)?.pinned;
  return pinned !== undefined && !pinned.includes(name);
}

/**
 * The later the move was interrupted, the more of the server's log is the move's own work, which must not be taken for
 * clients' writes.
 * @param move the unfinished move that has put the files on the server
 */
export async function readWritesInCopiedFiles(server: Server, move: Run): Promise<Writes> {
  const { seedZxid, tailZxid } = findCopiedZxids(move);

  // The relay of a live move has written to the same log as any clients, so its transactions are filtered out.
  const wasStillReplicating = replicate.isIn(move.plan) && tailZxid === undefined;
  if (wasStillReplicating) return readClientWritesOnReplica(server, seedZxid);

  // Until its undo begins, the move itself may have opened the copy to clients. Their writes are protected elsewhere:
  // `undo-guard.ts` looks for them before the move is undone.
  if (!move.isUndoing) return ABSENT;

  // The journal does not say where the copy began. Given no zxid, this reader starts at the server's oldest snapshot.
  if (seedZxid === undefined) return readClientWritesOnReplica(server);

  // The copy ends at the tail's last transaction. If the run has copied the data a second time, however, the recorded
  // tail may be that of the first attempt, and older than the seed.
  if (tailZxid !== undefined) {
    const endOfCopy = maxZxid([BigInt(seedZxid), BigInt(tailZxid)]);
    return readServerWrites(server, { zxid: String(endOfCopy) });
  }

  // A tail that was interrupted may have copied any number of transactions, all in the seed's epoch. A client can
  // write only after the servers have elected a leader, which begins a later epoch.
  const hasBegunTail = move.begunSteps.some(({ kind }) => kind === tail.kind);
  if (hasBegunTail) return readServerWrites(server, toEndOfEpoch({ zxid: seedZxid }));

  return readServerWrites(server, { zxid: seedZxid });
}

/** Returns the destination's last zxid after each of the two steps, or undefined for a step that has never finished. */
function findCopiedZxids(move: Run): { readonly seedZxid?: string; readonly tailZxid?: string } {
  // An undo removes a step's result from `move.results`, although the files may still be on a host that it could not
  // reach. So the results are looked up in `move.found`, which keeps them.
  const allResults = { results: move.found };
  return { seedZxid: seed.findResult(allResults)?.lastZxid, tailZxid: tail.findResult(allResults)?.zxid };
}

/** The upper 32 bits of a zxid are its epoch, so an epoch ends right before the next one's counter 0. */
export function toEndOfEpoch({ zxid }: WriteBaseline): WriteBaseline {
  const nextEpoch = getEpoch(BigInt(zxid)) + 1n;
  return { zxid: String((nextEpoch << 32n) - 1n) };
}
