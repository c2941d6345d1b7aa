/**
 * The relay's main loop, which passes each batch of committed transactions from the old ensemble's logs to the destination.
 *
 * The loop also watches for one kind of divergence. A cutover replays the *tail* of the frozen servers' logs, which may
 * include transactions that were not committed yet. If the cutover is aborted and the same leader continues, that leader
 * commits the tail, and all is well. But if the history continues in a later epoch instead, the new leader has dropped the
 * tail, and it cannot be taken back on the destination.
 */
import { readTxnZxid } from "../protocol/files/txn";
import { getEpoch } from "../protocol/files/zxid-order";
import { createsExpiringZnode } from "../protocol/transaction";
import { droppedTailError } from "./diverged";
import type { ExpiryGuard } from "./expiry-guard";
import type { LogTailer } from "./log-tailer";
import type { TxnApplier } from "./txn-applier";

export class ReplicationLoop {
  /** The last transaction that the old ensemble is known to have committed. A replayed tail may go beyond it. */
  lastCommitted: bigint;

  constructor(
    private readonly tailer: LogTailer,
    private readonly applier: TxnApplier,
    private readonly expiryGuard: ExpiryGuard,
  ) {
    this.lastCommitted = applier.position;
  }

  /** Runs until the signal is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    for await (const transactions of this.tailer.streamTransactions(signal)) {
      const zxids = transactions.map(readTxnZxid);
      this.requireTailSurvived(zxids[0] ?? 0n);
      this.lastCommitted = zxids.at(-1) ?? this.lastCommitted;
      // Before the first container or TTL znode is sent, make sure that the destination's leader will not soon delete
      // it.
      if (!this.expiryGuard.hasExpiringZnodes && transactions.some(createsExpiringZnode)) {
        this.expiryGuard.hasExpiringZnodes = true;
        await this.expiryGuard.check();
      }
      await this.applier.submit(transactions);
    }
  }

  /**
   * @param next a committed zxid of the old ensemble, with no unread transaction between {@link lastCommitted} and it: the
   *   first of a new batch, or the leader's zxid once the tailer has caught up
   * @throws Refusal if the destination holds a tail that the old ensemble has dropped
   */
  requireTailSurvived(next: bigint): void {
    const { lastSubmitted } = this.applier;
    const hasUncommittedTail = lastSubmitted > this.lastCommitted;
    if (hasUncommittedTail && getEpoch(next) > getEpoch(lastSubmitted))
      throw droppedTailError(this.lastCommitted, lastSubmitted);
  }
}
