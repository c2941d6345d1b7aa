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
import { pairByPosition } from "../../engine/concurrently";
import { createSerialQueue } from "../../engine/serial-queue";
import { compareTxns } from "../protocol/compare-txns";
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
import {
  extraTxnError,
  foreignWriteError,
  loggedFailureError,
  mismatchError,
  missingTxnError,
} from "./diverged";
import { EnsembleLogReader, type Bookmark } from "./ensemble-log-reader";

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

export interface ComparisonResult {
  /** The number of transactions that were compared since the seed. Failed requests do not count. */
  readonly transactions: number;
  /**
   * Whether this process has seen a create that left its parent with a higher `cversion` on the destination. That is
   * harmless, and only makes sequential names skip numbers (`compare-txns.ts`).
   */
  readonly hasHigherChildVersions: boolean;
}

/** Reading a log pauses while this many of its transactions wait for their counterparts. This bounds the memory. */
const READ_AHEAD_TXNS = 5_000;

export class LogComparison {
  private readonly originalLog: EnsembleLogReader;
  private readonly destinationLog: EnsembleLogReader;
  /** The transactions that have been read, but not paired yet. */
  private originals: Txn[] = [];
  private copies: Txn[] = [];
  private result: ComparisonResult;
  /** The destination's zxid up to which every copy has been paired. */
  private pairedUpToZxid: bigint;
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
    this.pairedUpToZxid = start.destinationZxid;
    this.result = { transactions: start.transactions, hasHigherChildVersions: false };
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
        this.pairTransactions();
        const [unpairedOriginal] = this.originals;
        const { transactions } = this.result;
        if (unpairedOriginal) {
          if (this.destinationLog.hasReached(bounds.destinationZxid)) throw missingTxnError(unpairedOriginal);
        } else if (this.originalLog.hasReached(bounds.originalZxid)) {
          return { originalZxid: this.originalLog.last, destinationZxid: this.pairedUpToZxid, transactions };
        }
        onProgress?.(transactions);
      }
    });
  }

  /**
   * Proves that the destination has the rest of a frozen ensemble's transactions, and nothing else.
   * @param tail every original after the position that {@link compareUpTo} has returned last
   * @param destinationZxid the destination's last zxid
   * @throws Refusal if the logs differ
   */
  compareTail(tail: readonly Buffer[], destinationZxid: bigint): Promise<ComparisonResult> {
    return this.queue(async () => {
      while (!this.destinationLog.hasReached(destinationZxid)) await this.readCopies(destinationZxid);
      const originals = [...this.originals, ...this.selectOriginals(tail)];
      // This pairing is not stored. The cutover may still be aborted, and an election may then drop the tail, so a later
      // comparison must read these originals from the log.
      const { result, unpairedOriginals, unpairedCopies } = comparePairs(originals, this.copies, this.result);
      const [missing] = unpairedOriginals;
      const [extra] = unpairedCopies;
      if (missing) throw missingTxnError(missing);
      if (extra) throw extraTxnError(extra);
      return result;
    });
  }

  /** Reads the next transactions of both logs at once, except for a log that is already far ahead of the other. */
  private async readAhead(bounds: ComparisonBounds): Promise<void> {
    const reads: Promise<void>[] = [];
    if (this.originals.length < READ_AHEAD_TXNS) reads.push(this.readOriginals(bounds.originalZxid));
    if (this.copies.length < READ_AHEAD_TXNS) reads.push(this.readCopies(bounds.destinationZxid));
    await Promise.all(reads);
  }

  /** Compares the transactions that have a counterpart, and removes them from both lists. */
  private pairTransactions(): void {
    const pairing = comparePairs(this.originals, this.copies, this.result);
    this.result = pairing.result;
    this.originals = pairing.unpairedOriginals;
    this.copies = pairing.unpairedCopies;
    // If no copy is left, any bookkeeping that was read after the last copy is done with too.
    if (this.copies.length === 0) this.pairedUpToZxid = this.destinationLog.last;
    else if (pairing.lastPairedCopy) this.pairedUpToZxid = pairing.lastPairedCopy.zxid;
  }

  private async readOriginals(upTo: bigint): Promise<void> {
    const payloads = await this.originalLog.readNext(upTo, this.signal);
    this.originals = this.originals.concat(this.selectOriginals(payloads));
  }

  private async readCopies(upTo: bigint): Promise<void> {
    const payloads = await this.destinationLog.readNext(upTo, this.signal);
    this.copies = this.copies.concat(selectCopies(payloads));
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

interface Pairing {
  /** The earlier result, with the new pairs added. */
  readonly result: ComparisonResult;
  /** Undefined if there was no pair. */
  readonly lastPairedCopy: Txn | undefined;
  /** What is left of each list. At least one of the two is empty. */
  readonly unpairedOriginals: Txn[];
  readonly unpairedCopies: Txn[];
}

/** Compares as many transactions as both lists have. @throws Refusal if a copy differs from its original */
function comparePairs(originals: readonly Txn[], copies: readonly Txn[], earlier: ComparisonResult): Pairing {
  let { transactions, hasHigherChildVersions } = earlier;
  const count = Math.min(originals.length, copies.length);
  const pairedCopies = copies.slice(0, count);
  for (const [original, copy] of pairByPosition(originals.slice(0, count), pairedCopies)) {
    const comparison = compareTxns(original, copy);
    if (comparison === "different") throw mismatchError(original, copy);
    hasHigherChildVersions ||= comparison === "higher child version";
    transactions++;
  }
  return {
    result: { transactions, hasHigherChildVersions },
    lastPairedCopy: pairedCopies.at(-1),
    unpairedOriginals: originals.slice(count),
    unpairedCopies: copies.slice(count),
  };
}
