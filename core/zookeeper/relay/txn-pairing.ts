/**
 * Pairs the *originals* from the old ensemble's log with their *copies* from the destination's log, by their order, and checks
 * that the two of each pair are equal. `log-comparison.ts` reads both logs. Either log can be ahead, so each side has a list of
 * the transactions that still wait for their counterparts.
 */
import { pairByPosition } from "../../engine/concurrently";
import { compareTxns } from "../protocol/compare-txns";
import type { Txn } from "../protocol/files/txn";
import { extraTxnError, mismatchError, missingTxnError } from "./diverged";

export interface ComparisonResult {
  /** The number of transactions that were compared since the seed. Failed requests do not count. */
  readonly transactions: number;
  /**
   * Whether this process has seen a create that left its parent with a higher `cversion` on the destination. That is
   * harmless, and only makes sequential names skip numbers (`compare-txns.ts`).
   */
  readonly hasHigherChildVersions: boolean;
}

export class TxnPairing {
  waitingOriginals: readonly Txn[] = [];
  waitingCopies: readonly Txn[] = [];
  result: ComparisonResult;

  /** @param earlierTxns the number of transactions that earlier processes have compared */
  constructor(
    earlierTxns: number,
    /** The destination's zxid after which another process would have to continue: no copy up to it is still waiting. */
    public resumeAfterZxid: bigint,
  ) {
    this.result = { transactions: earlierTxns, hasHigherChildVersions: false };
  }

  addOriginals(originals: readonly Txn[]): void {
    this.waitingOriginals = this.waitingOriginals.concat(originals);
  }

  addCopies(copies: readonly Txn[]): void {
    this.waitingCopies = this.waitingCopies.concat(copies);
  }

  /**
   * Compares the transactions that have a counterpart, and removes them from both lists.
   * @param lastReadZxid how far the destination's log has been read. That log also has records that are no copies
   * @throws Refusal if a copy differs from its original
   */
  pairWaiting(lastReadZxid: bigint): void {
    const pairing = comparePairs(this.waitingOriginals, this.waitingCopies, this.result);
    this.result = pairing.result;
    this.waitingOriginals = pairing.unpairedOriginals;
    this.waitingCopies = pairing.unpairedCopies;

    if (this.waitingCopies.length === 0) this.resumeAfterZxid = lastReadZxid;
    // The waiting copies would have to be read again. If no pair was formed, the earlier zxid still precedes them.
    else this.resumeAfterZxid = pairing.lastPairedCopy?.zxid ?? this.resumeAfterZxid;
  }

  /**
   * Checks that the waiting originals and `finalOriginals` together match the waiting copies exactly. Changes nothing in this object.
   * @throws Refusal if a transaction differs, or has no counterpart
   */
  requireCompleteWith(finalOriginals: readonly Txn[]): ComparisonResult {
    const originals = [...this.waitingOriginals, ...finalOriginals];
    const pairing = comparePairs(originals, this.waitingCopies, this.result);
    const [missing] = pairing.unpairedOriginals;
    const [extra] = pairing.unpairedCopies;
    if (missing) throw missingTxnError(missing);
    if (extra) throw extraTxnError(extra);
    return pairing.result;
  }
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
