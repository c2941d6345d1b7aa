/**
 * Proves that the destination has the data of the ensemble that it replicates, from the two transaction logs alone.
 *
 * An *original* is a transaction of the old ensemble, and a *copy* is what the relay has made of it on the destination. The
 * two ensembles number their transactions independently, so a place in the comparison is a pair of zxids.
 *
 * Both began with the same tree, which the verify step has checked. So their trees are equal if both logs have the same
 * transactions since then, in the same order and with the same effect. The comparison reads both logs itself, and pairs
 * originals and copies by their order. The relay only says how far to read, and a wrong bound makes the comparison fail.
 *
 * The destination's log has three kinds of transactions, which their headers tell apart (`mark.ts`):
 * - *Relayed* ones, which are the copies.
 * - Bookkeeping, which changes no znode: the relay's records of its progress, and sessions being opened or given another
 *   timeout. It is skipped.
 * - *Foreign* writes, by a client or by the destination's own leader. Any of them is a divergence.
 *
 * Servers purge old logs during a long standby, so the comparison cannot always begin at the seed. The relay therefore
 * records in the destination's log how far the logs were found equal, and the next process continues there.
 */
import { createSerialQueue } from "../../engine/serial-queue";
import { downgradeTxn } from "../protocol/files/downgrade-txn";
import { findTxnErrorCode, parseTxn, type Txn } from "../protocol/files/txn";
import { OpCode, UNKNOWN_TO_34 } from "../protocol/files/txn-types";
import {
  isForeignWrite,
  isLateRequestCode,
  isRelayed,
  parseTxnHeader,
  type VerifiedPosition,
} from "../protocol/mark";
import { RELAYED_TXN_LOCATION } from "../protocol/transaction";
import type { Server } from "../server/ensemble";
import { foreignWriteError, loggedFailureError, missingTxnError } from "./diverged";
import { EnsembleLogReader, type Bookmark } from "./ensemble-log-reader";
import { readNextTxns } from "./read-next";
import { TxnPairing, type ComparisonResult } from "./txn-pairing";

export interface ComparisonOptions {
  readonly oldServers: readonly Server[];
  readonly destinationServers: readonly Server[];
  /** Whether the destination runs 3.5 or later. Otherwise it stores containers and TTL znodes as persistent znodes. */
  readonly supportsContainers: boolean;
  /** Where the seed ends in a log of the old ensemble. It saves reading that log from its beginning. */
  readonly bookmark?: Bookmark;
}

/**
 * The committed zxid up to which each log is read. The destination's log up to `destinationZxid` must have a copy of every
 * original up to `originalZxid`.
 */
export type ComparisonBounds = Pick<VerifiedPosition, "originalZxid" | "destinationZxid">;

/** Reading a log pauses while this many of its transactions wait for their counterparts. This bounds the memory. */
const READ_AHEAD_TXNS = 5_000;

export class LogComparison {
  private readonly originalLog: EnsembleLogReader;
  private readonly destinationLog: EnsembleLogReader;
  private readonly pairing: TxnPairing;
  /**
   * Runs the comparisons one at a time. One that its caller no longer waits for keeps running, and must not read the
   * logs at the same time as the next.
   */
  private readonly queue = createSerialQueue();

  /** @param signal ends all reading */
  constructor(
    private readonly options: ComparisonOptions,
    start: VerifiedPosition,
    private readonly signal: AbortSignal,
  ) {
    this.originalLog = new EnsembleLogReader(options.oldServers, start.originalZxid, options.bookmark);
    this.destinationLog = new EnsembleLogReader(options.destinationServers, start.destinationZxid);
    this.pairing = new TxnPairing(start.transactions, start.destinationZxid);
  }

  /**
   * Compares the committed transactions up to the bounds, while both ensembles keep running. The destination may be ahead.
   * @param onProgress receives the number of transactions that were compared since the seed
   * @throws Refusal if the logs differ, or if no server still has one of them
   */
  compareUpTo(
    bounds: ComparisonBounds,
    onProgress?: (transactions: number) => void,
  ): Promise<VerifiedPosition> {
    return this.queue(async () => {
      for (;;) {
        await this.readAhead(bounds);
        this.pairing.pairWaiting(this.destinationLog.last);
        this.requireNoCopyMissing(bounds);
        if (this.areAllOriginalsPaired(bounds)) return this.getVerifiedPosition();
        onProgress?.(this.pairing.result.transactions);
      }
    });
  }

  /**
   * Proves that the destination has the rest of a frozen ensemble's transactions, and nothing else.
   *
   * The tail is not remembered. The cutover may still be aborted, and an election may then drop the tail, so a later comparison
   * must read these originals from the log. The copies that are read here stay waiting for that comparison.
   *
   * @param tail every original after the position that {@link compareUpTo} has returned last
   * @param destinationZxid the destination's last zxid
   * @throws Refusal if the logs differ
   */
  compareTail(tail: readonly Buffer[], destinationZxid: bigint): Promise<ComparisonResult> {
    return this.queue(async () => {
      while (!this.destinationLog.hasReached(destinationZxid)) await this.readCopies(destinationZxid);
      return this.pairing.requireCompleteWith(this.selectOriginals(tail));
    });
  }

  /** Reads the next transactions of both logs at once, except for a log that is already far ahead of the other. */
  private async readAhead(bounds: ComparisonBounds): Promise<void> {
    const { waitingOriginals, waitingCopies } = this.pairing;
    const reads: Promise<void>[] = [];
    if (waitingOriginals.length < READ_AHEAD_TXNS) reads.push(this.readOriginals(bounds.originalZxid));
    if (waitingCopies.length < READ_AHEAD_TXNS) reads.push(this.readCopies(bounds.destinationZxid));
    await Promise.all(reads);
  }

  /** An original that still waits when the destination's log has been read up to its bound has no copy. */
  private requireNoCopyMissing({ destinationZxid }: ComparisonBounds): void {
    const [waitingOriginal] = this.pairing.waitingOriginals;
    if (waitingOriginal && this.destinationLog.hasReached(destinationZxid))
      throw missingTxnError(waitingOriginal);
  }

  /** Copies may still be waiting then. The relay keeps running, so their originals lie beyond the bound. */
  private areAllOriginalsPaired({ originalZxid }: ComparisonBounds): boolean {
    return this.pairing.waitingOriginals.length === 0 && this.originalLog.hasReached(originalZxid);
  }

  private getVerifiedPosition(): VerifiedPosition {
    return {
      originalZxid: this.originalLog.last,
      destinationZxid: this.pairing.resumeAfterZxid,
      transactions: this.pairing.result.transactions,
    };
  }

  private async readOriginals(upTo: bigint): Promise<void> {
    const payloads = await readNextTxns(this.originalLog, upTo, this.signal);
    this.pairing.addOriginals(this.selectOriginals(payloads));
  }

  private async readCopies(upTo: bigint): Promise<void> {
    const payloads = await readNextTxns(this.destinationLog, upTo, this.signal);
    this.pairing.addCopies(selectCopies(payloads));
  }

  /** Leaves out failed requests, which change nothing, and reconfigs, which concern only their own ensemble. */
  private selectOriginals(payloads: readonly Buffer[]): Txn[] {
    const { supportsContainers } = this.options;
    return payloads
      .map((payload) =>
        supportsContainers ? payload : downgradeTxn(RELAYED_TXN_LOCATION, payload, UNKNOWN_TO_34),
      )
      .map(parseTxn)
      .filter(
        (txn) => txn.type !== OpCode.reconfig && findTxnErrorCode(RELAYED_TXN_LOCATION, txn) === undefined,
      );
  }
}

/**
 * Picks the successful relayed transactions from the destination's log.
 * @throws Refusal for a foreign write, or a relayed request that has failed
 */
function selectCopies(payloads: readonly Buffer[]): Txn[] {
  const copies: Txn[] = [];
  for (const payload of payloads) {
    const header = parseTxnHeader(payload);
    const txn = parseTxn(payload);
    const errorCode = findTxnErrorCode(RELAYED_TXN_LOCATION, txn);
    if (errorCode !== undefined) {
      // A relayed request may fail only if it arrived late from a lost connection, because it was then sent again. Any
      // other failed request has changed nothing.
      if (isRelayed(header) && !isLateRequestCode(errorCode)) throw loggedFailureError(txn);
    } else if (isRelayed(header)) {
      copies.push(txn);
    } else if (isForeignWrite(header)) {
      throw foreignWriteError(txn);
    }
  }
  return copies;
}
