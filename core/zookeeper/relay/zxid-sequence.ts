/**
 * Tracks how far `log-reader.ts` has got in the history of an ensemble, and checks that one server's log continues that
 * history without a gap.
 *
 * A server that was sent a snapshot when it joined a leader (`Learner.syncWithLeader`) has no log of the transactions
 * that it missed, and keeps uncommitted transactions in its old log. Within an epoch, the zxids reveal this. At the end
 * of an epoch, only the name of that snapshot does, so each change of epoch is checked against the server's files.
 *
 * The reader reads up to a *bound*, the zxid that the server has reported as committed. That is normally a transaction.
 * But a leader that has committed nothing yet reports the *start of its epoch*, a zxid with counter 0, which no log
 * contains. Such a bound counts as reached once it is known that no transaction lies between the last one read and it.
 */
import { defineProblem, Refusal } from "../../engine/errors";
import { formatZxid, parseFileZxid } from "../protocol/files/file-name";
import { findPossibleGap } from "../protocol/files/zxid-gaps";
import { classifyZxidOrder, getZxidCounter } from "../protocol/files/zxid-order";
import { getVersionDir, listServerFiles, type DataFiles } from "../server/data/data-directory";
import type { Server } from "../server/ensemble";

/** Where a record stands relative to the last transaction that was read. */
type RecordOrder = "already read" | "next" | "after a jump" | "beyond the bound";

export class ZxidSequence {
  /**
   * Whether this server's log is known to continue from {@link last}: it contains `last`, or begins directly after it.
   * That is not a given, because `last` may come from another server, which logged it although it was never committed.
   */
  logContinuesFromLast = false;
  /** The last bound that was the start of an epoch, and was reached. */
  private reachedEpochStart: bigint | undefined;

  constructor(
    private readonly server: Server,
    /** The last transaction that was read. */
    public last: bigint,
  ) {}

  hasReached(bound: bigint): boolean {
    return this.last >= bound || this.reachedEpochStart === bound;
  }

  classify(zxid: bigint, bound: bigint): RecordOrder {
    if (zxid <= this.last) return "already read";
    if (zxid > bound) return "beyond the bound";
    return zxid === this.last + 1n ? "next" : "after a jump";
  }

  /** Notes that the reader begins, or begins again, in a log whose first transaction is `firstZxid`. */
  beginInLog(firstZxid: bigint): void {
    this.logContinuesFromLast = firstZxid === this.last + 1n;
  }

  /** Notes that the reader has moved past a record, whether it has taken or skipped it. */
  movePast(zxid: bigint): void {
    if (zxid < this.last) return;
    this.last = zxid;
    this.logContinuesFromLast = true;
  }

  /** @throws Refusal unless the jump from {@link last} to `next` is a change of epoch that omits nothing */
  async requireEpochChange(next: bigint): Promise<void> {
    if (classifyZxidOrder(this.last, next) !== "new-epoch") throw this.createJumpError(next);
    this.requireNothingMissingBefore(next, await listServerFiles(this.server.host, this.server.ensemble));
  }

  /**
   * Call this if the log goes from {@link last} directly to a record beyond the bound, which then counts as reached.
   * @throws Refusal if the bound is a transaction, which the log therefore lacks, or if any other may be missing
   */
  async reachBoundBefore(next: bigint, bound: bigint): Promise<void> {
    if (!isEpochStart(bound)) throw this.createJumpError(next);
    await this.requireEpochChange(next);
    this.reachedEpochStart = bound;
  }

  /**
   * Call this at the end of all logs. If the bound is the start of an epoch, there is no transaction to wait for, and it
   * counts as reached.
   * @throws Refusal if a transaction may be missing before that epoch
   */
  noteEndOfLogs(bound: bigint, files: DataFiles): void {
    if (!isEpochStart(bound)) return;
    const futureFirstTxn = bound + 1n;
    this.requireNothingMissingBefore(futureFirstTxn, files);
    this.reachedEpochStart = bound;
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
