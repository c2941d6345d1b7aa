/**
 * Picks the new transactions from the records of one server's log, and checks that they continue the ensemble's history without
 * a gap. `log-poller.ts` reads the records, and calls `beginInLog` when it opens its first log, `takeTransactions` for each
 * read, and `tryReachBoundAtEndOfLogs` when no records are left.
 *
 * A server that was sent a snapshot when it joined a leader (`Learner.syncWithLeader`) has no log of the transactions
 * that it missed, and keeps uncommitted transactions in its old log. Within an epoch, the zxids reveal this. At the end
 * of an epoch, only the name of that snapshot does, so each change of epoch is checked against the server's files.
 *
 * Reading stops at a *bound*, the zxid that the server has reported as committed. That is normally a transaction. But a new leader
 * that has committed nothing yet reports the *start of its epoch*, which no log contains. Suppose that 0x500000009 was read last,
 * and that the bound is 0x600000000. That bound counts as reached if the logs end there or continue with 0x600000001, provided that
 * the server's files show that epoch 5 had no further transaction.
 */
import { defineProblem, Refusal } from "../../engine/errors";
import { formatZxid, parseFileZxid } from "../protocol/files/file-name";
import { readTxnZxid } from "../protocol/files/txn";
import { findPossibleGap } from "../protocol/files/zxid-gaps";
import { classifyZxidOrder, getZxidCounter } from "../protocol/files/zxid-order";
import { getVersionDir, listServerFiles, type DataFiles } from "../server/data/data-directory";
import type { Server } from "../server/ensemble";
import type { LogRecord } from "./log-records";

export class ZxidSequence {
  /**
   * Whether this server's log is known to continue from {@link last}: it contains `last`, or begins directly after it.
   * That is not a given, because `last` may come from another server, which logged it although it was never committed.
   */
  logContinuesFromLast = false;
  /** {@link last} never becomes the start of an epoch, so a bound of that kind is noted here once it is reached. */
  private reachedEpochStart: bigint | undefined;

  constructor(
    private readonly server: Server,
    /** The last transaction that was read. */
    public last: bigint,
  ) {}

  hasReached(bound: bigint): boolean {
    return this.last >= bound || this.reachedEpochStart === bound;
  }

  /** Notes that reading begins, or begins again, in a log whose first transaction is `firstZxid`. */
  beginInLog(firstZxid: bigint): void {
    this.logContinuesFromLast = firstZxid === this.last + 1n;
  }

  /**
   * Returns the next run of consecutive new transactions, up to the bound. It may leave records for the next call.
   * @param onConsumed receives each record that was taken or skipped, and so need not be read again
   * @throws Refusal if a transaction is missing before the first new record
   */
  async takeTransactions(
    records: readonly LogRecord[],
    bound: bigint,
    onConsumed: (record: LogRecord) => void,
  ): Promise<Buffer[]> {
    const transactions: Buffer[] = [];
    for (const record of records) {
      const zxid = readTxnZxid(record.payload);
      if (zxid <= this.last) {
        this.skipKnownRecord(zxid);
        onConsumed(record);
        continue;
      }
      const isNextWithinBound = zxid === this.last + 1n && zxid <= bound;
      if (!isNextWithinBound) {
        // The checks below may throw, so the good transactions before this record are returned first.
        if (transactions.length > 0) return transactions;
        if (zxid > bound) {
          await this.requireBoundReachedBefore(zxid, bound);
          return transactions;
        }
        await this.requireEpochChange(zxid);
      }
      transactions.push(record.payload);
      this.last = zxid;
      this.logContinuesFromLast = true;
      onConsumed(record);
    }
    return transactions;
  }

  /**
   * Decides whether the bound is reached although the logs have no further record. That is so only for the start of an epoch. Any
   * other bound is a transaction that the server has yet to log.
   * @throws Refusal if a transaction may be missing before that epoch
   */
  tryReachBoundAtEndOfLogs(bound: bigint, files: DataFiles): boolean {
    if (!isEpochStart(bound)) return false;
    const futureFirstTxn = bound + 1n;
    this.requireNothingMissingBefore(futureFirstTxn, files);
    this.reachedEpochStart = bound;
    return true;
  }

  /** Known records precede our starting point, and a 3.7.1 follower may also log some twice (`sequence-breaks.ts`). */
  private skipKnownRecord(zxid: bigint): void {
    // Only `last` itself proves that this log continues from there. An earlier record does not.
    if (zxid === this.last) this.logContinuesFromLast = true;
  }

  /**
   * The log goes from {@link last} directly to `next`, which lies beyond the bound.
   * @throws Refusal if the bound is a transaction, which the log therefore lacks, or if any other may be missing
   */
  private async requireBoundReachedBefore(next: bigint, bound: bigint): Promise<void> {
    if (!isEpochStart(bound)) throw this.createJumpError(next);
    await this.requireEpochChange(next);
    this.reachedEpochStart = bound;
  }

  /** @throws Refusal unless the jump from {@link last} to `next` is a change of epoch that omits nothing */
  private async requireEpochChange(next: bigint): Promise<void> {
    if (classifyZxidOrder(this.last, next) !== "new-epoch") throw this.createJumpError(next);
    this.requireNothingMissingBefore(next, await listServerFiles(this.server.host, this.server.ensemble));
  }

  /** Checks that {@link last} is the final transaction of its epoch, and that all epochs before that of `next` are empty. */
  private requireNothingMissingBefore(next: bigint, { snapshots }: DataFiles): void {
    const snapshotZxids = snapshots.map(({ name }) => parseFileZxid(name));
    const gap = findPossibleGap(this.last, next, { snapshotZxids, logHasLast: this.logContinuesFromLast });
    if (gap !== undefined) throw this.createGapError(gap);
  }

  private createJumpError(next: bigint): Refusal {
    return this.createGapError(`${formatZxid(next)} as the next transaction`);
  }

  private createGapError(found: string): Refusal {
    return new Refusal([logGapProblem(formatLogDirectory(this.server), this.last, found)]);
  }
}

function isEpochStart(zxid: bigint): boolean {
  return getZxidCounter(zxid) === 0n;
}

/** Returns a place for a message, such as `zk1:/var/lib/zookeeper/version-2`. */
export function formatLogDirectory({ name, ensemble }: Server): string {
  return `${name}:${getVersionDir(ensemble.dataLogDir)}`;
}

export const logGapProblem = defineProblem("live-log-gap", (where: string, last: bigint, found: string) => ({
  where,
  message: `replication cannot continue, because this server's transaction log has a gap: after ${formatZxid(last)} it has ${found}.`,
  fix: "The server has deleted older logs, or never had them. Run the same command again: it begins with a new snapshot.",
}));
