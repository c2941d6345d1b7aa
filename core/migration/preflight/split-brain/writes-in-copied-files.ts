/**
 * Reads the clients' writes on a server to which an unfinished move has copied the data. Suppose that a rollback has filled
 * the source's servers, was interrupted, and its undo could not reach one host. That server keeps the copy, and clients may have
 * written to it since.
 *
 * The server's log begins with the move's own work, which must not be taken for clients' writes. A move copies in this order:
 * 1. The *seed*, which is a snapshot.
 * 2. In a live move only, the transactions that the *relay* replays on the running server.
 * 3. The *tail*, which is the last transactions.
 *
 * So the journal has to tell how far the copy has got, and only what follows in the log counts as a client's write.
 */
import { ABSENT } from "../../../engine/fact";
import type { Run } from "../../../engine/journal";
import { maxZxid } from "../../../zookeeper/protocol/files/zxid-order";
import type { WriteBaseline } from "../../../zookeeper/server/data/changes-after";
import type { Server } from "../../../zookeeper/server/ensemble";
import {
  readClientWritesOnReplica,
  readServerWrites,
  type Writes,
} from "../../../zookeeper/server/writes-since";
import { replicate } from "../../../zookeeper/steps/cutover/replicate";
import { toResultReader } from "../../../zookeeper/steps/definition/result-reader";
import { seed } from "../../../zookeeper/steps/seed/seed";
import { tail } from "../../../zookeeper/steps/tail/tail";
import { toEndOfEpoch } from "./writes-in-original-files";

/** Where the move's own work ends in the server's log. */
type EndOfCopy =
  /** A live move has not finished its tail. The relay's transactions and any clients' writes are mixed in the log. */
  | { readonly kind: "replicating"; readonly seedZxid: string | undefined }
  /** A move by snapshot has not recorded its seed. */
  | { readonly kind: "unrecorded" }
  /** Everything after the baseline was written by clients. */
  | { readonly kind: "recorded"; readonly baseline: WriteBaseline };

/** @param move the unfinished move that has put the files on the server */
export async function readWritesInCopiedFiles(server: Server, move: Run): Promise<Writes> {
  const end = findEndOfCopy(move);
  if (isLeftToUndoGuard(move, end)) return ABSENT;
  switch (end.kind) {
    case "replicating":
      // This reader recognizes the relay's transactions, and reports all other writes after the seed.
      return readClientWritesOnReplica(server, end.seedZxid);
    case "unrecorded":
      // No relay has run here. The same reader is used because, given no zxid, it takes the oldest snapshot for the seed.
      return readClientWritesOnReplica(server);
    case "recorded":
      return readServerWrites(server, end.baseline);
  }
}

/**
 * Whether any writes are reported elsewhere. A move that is not being undone may have opened the copy to clients on purpose.
 * If the move is resumed, their writes are kept, and before it is undone, `undo-guard.ts` looks for them. That guard does
 * not cover a copy that is still replicating.
 */
function isLeftToUndoGuard(move: Run, end: EndOfCopy): boolean {
  return !move.isUndoing && end.kind !== "replicating";
}

/** Goes through the move's progress from its beginning to its end. */
function findEndOfCopy(move: Run): EndOfCopy {
  const { seedZxid, tailZxid } = findDestinationZxids(move);
  const isLive = replicate.isIn(move.plan);
  if (isLive && tailZxid === undefined) return { kind: "replicating", seedZxid };
  if (seedZxid === undefined) return { kind: "unrecorded" };

  if (tailZxid === undefined) {
    // A tail that was interrupted may have copied any number of transactions, all in the seed's epoch.
    const hasBegunTail = move.begunSteps.some(({ kind }) => kind === tail.kind);
    const endOfSeed = { zxid: seedZxid };
    return { kind: "recorded", baseline: hasBegunTail ? toEndOfEpoch(endOfSeed) : endOfSeed };
  }

  // The copy ends with the tail. If the run has copied the data a second time, however, the recorded tail may be that of
  // the first attempt, and older than the seed.
  const lastZxid = maxZxid([BigInt(seedZxid), BigInt(tailZxid)]);
  return { kind: "recorded", baseline: { zxid: String(lastZxid) } };
}

/** Returns the destination's last zxid after each of the two steps, or undefined for a step that has never finished. */
function findDestinationZxids(move: Run): { readonly seedZxid?: string; readonly tailZxid?: string } {
  // This also finds the result of a step that counts as undone, whose files may remain on a host that was unreachable.
  const readResult = toResultReader(move);
  return {
    seedZxid: readResult(seed)?.lastZxid,
    // The tail also has a `lastZxid`, but that is the zxid of the ensemble that it has copied from.
    tailZxid: readResult(tail)?.zxid,
  };
}
