/**
 * Reads the transaction log of one server, while the server is still writing it, and returns each transaction once, in
 * order and without gaps. `ensemble-log-reader.ts` chooses the server, and turns to another if this log has a gap.
 *
 * The end of a log may not be committed yet, so the caller passes a *bound*: a zxid that the server has reported as
 * committed. This file finds the records, moving from one log file to the next. `zxid-sequence.ts` judges their zxids, and
 * knows when the bound is reached.
 *
 * Unlike `streamLogs`, this reads small ranges: each takes one round trip, and the host does not have to scan the
 * preallocated zeros behind the last record. Both matter when polling.
 */
import { setTimeout as pause } from "node:timers/promises";
import { Refusal } from "../../engine/errors";
import { formatZxid, parseFileZxid } from "../protocol/files/file-name";
import type { LogEnd } from "../protocol/files/log-end";
import { readTxnZxid } from "../protocol/files/txn";
import { listServerFiles, selectLogsToReplay, type DataFiles } from "../server/data/data-directory";
import type { LogPosition } from "../server/data/walk-logs";
import type { Server } from "../server/ensemble";
import { READ_SIZE_BYTES, readLogRecords, type LogRecord } from "./log-records";
import { formatLogDirectory, ZxidSequence } from "./zxid-sequence";

/**
 * How long to wait for a committed transaction to appear in the log. A leader may commit a transaction that its
 * followers have synced, shortly before its own log contains it.
 */
const LOG_WRITE_TIMEOUT_MS = 10_000;
const POLL_INTERVAL_MS = 10;
/** A read is this much larger than the expected records, whose sizes vary. */
const READ_SIZE_FACTOR = 1.5;

/** A log file, and in `bytes` the offset of its next unread record. The offset advances as records are read. */
type LogCursor = { readonly log: string; bytes: number };

/** The outcome of reading on in one log file. */
type FileRead =
  /** The list is empty if the bound was reached without a further transaction. */
  | { readonly kind: "transactions"; readonly transactions: Buffer[] }
  | { readonly kind: "end of file"; readonly end: LogEnd }
  | { readonly kind: "purged" };

export class LogReader {
  /** Undefined while no log file is chosen: before the first read, and after the file was purged. */
  position: LogCursor | undefined;
  private readonly sequence: ZxidSequence;
  /** The average size of the most recently read records. */
  private averageRecordBytes = 256;

  /**
   * @param after the zxid after which reading begins
   * @param bookmark the position of a record at or before `after` in this server's log, so that earlier records are skipped
   */
  constructor(
    readonly server: Server,
    after: bigint,
    private readonly bookmark?: LogPosition,
  ) {
    this.sequence = new ZxidSequence(server, after);
  }

  /** The last transaction that was read. */
  get last(): bigint {
    return this.sequence.last;
  }

  hasReached(bound: bigint): boolean {
    return this.sequence.hasReached(bound);
  }

  /**
   * Yields the transactions up to and including the bound.
   * @throws Refusal if the log lacks any of these transactions
   */
  async *readUpTo(bound: bigint, signal?: AbortSignal): AsyncGenerator<Buffer[], void, void> {
    for (;;) {
      const transactions = await this.readBatch(bound, signal);
      if (transactions.length === 0) return;
      yield transactions;
    }
  }

  /**
   * Returns the next transactions, and waits for the server to log them if necessary.
   * @returns an empty array once the bound is reached or the signal is aborted
   * @throws Refusal if the log lacks the next transaction
   */
  async readBatch(bound: bigint, signal?: AbortSignal): Promise<Buffer[]> {
    const giveUpAt = performance.now() + LOG_WRITE_TIMEOUT_MS;
    while (!this.hasReached(bound) && !signal?.aborted) {
      const transactions = await this.pollOnce(bound);
      if (transactions.length > 0 || this.hasReached(bound)) return transactions;
      if (performance.now() > giveUpAt) throw this.createLateLogError(bound);
      await pause(POLL_INTERVAL_MS);
    }
    return [];
  }

  /** @returns an empty array if the logs have no new transactions */
  private async pollOnce(bound: bigint): Promise<Buffer[]> {
    // Usually the current file has the next transactions, and the files need not be listed.
    if (this.position) {
      const read = await this.readFile(this.position, bound);
      if (read.kind === "transactions") return read.transactions;
      if (read.kind === "purged") this.position = undefined;
    }
    return this.listAndReadFiles(bound);
  }

  /**
   * Lists the log files, and reads from the current one onwards until one has new transactions. The current file is read
   * again even if it has just ended, because the server may have added to it before starting the next.
   */
  private async listAndReadFiles(bound: bigint): Promise<Buffer[]> {
    const files = await listServerFiles(this.server.host, this.server.ensemble);
    this.position ??= this.beginInFirstNeededLog(files);
    while (this.position) {
      const read = await this.readFile(this.position, bound);
      if (read.kind === "transactions") return read.transactions;
      if (read.kind === "purged") {
        // Start over from a new listing, because a later log may still continue the sequence.
        this.position = undefined;
        return this.listAndReadFiles(bound);
      }
      const nextLog = findLogAfter(this.position.log, files);
      if (read.end.kind === "corrupt") {
        // Only a finished log is really corrupt. The newest log may end in a record that is still being written.
        if (nextLog !== undefined) throw read.end.broken;
        return [];
      }
      if (nextLog === undefined) break;
      this.position = { log: nextLog, bytes: 0 };
    }
    this.sequence.noteEndOfLogs(bound, files);
    return [];
  }

  /** @returns undefined if the server has no log */
  private beginInFirstNeededLog({ logs }: DataFiles): LogCursor | undefined {
    const [log] = selectLogsToReplay(logs, this.last);
    if (log === undefined) return undefined;
    this.sequence.beginInLog(parseFileZxid(log));
    return { log, bytes: log === this.bookmark?.log ? this.bookmark.bytes : 0 };
  }

  /** Reads on in one file, past any records that were read before, until it finds new transactions or the bound. */
  private async readFile(cursor: LogCursor, bound: bigint): Promise<FileRead> {
    for (;;) {
      const read = await readLogRecords(this.server, cursor, { length: this.estimateReadSizeBytes(bound) });
      if (read.kind === "file missing") return { kind: "purged" };
      if (read.kind === "end of log" && read.records.length === 0)
        return { kind: "end of file", end: read.end };
      this.averageRecordBytes = measureAverageBytes(read.records, cursor.bytes);
      const transactions = await this.takeNewTransactions(cursor, read.records, bound);
      if (transactions.length > 0 || this.hasReached(bound)) return { kind: "transactions", transactions };
    }
  }

  private estimateReadSizeBytes(bound: bigint): number {
    // Until the reader has found `last` in the file, it does not know how many records lie before that one.
    if (!this.sequence.logContinuesFromLast) return READ_SIZE_BYTES.max;
    const missingRecords = Number(bound - this.last);
    const expectedBytes = Math.ceil(READ_SIZE_FACTOR * missingRecords * this.averageRecordBytes);
    return Math.min(READ_SIZE_BYTES.max, READ_SIZE_BYTES.min + expectedBytes);
  }

  /** Returns a run of consecutive new transactions, and moves both the cursor and the sequence past them. */
  private async takeNewTransactions(
    cursor: LogCursor,
    records: readonly LogRecord[],
    bound: bigint,
  ): Promise<Buffer[]> {
    const transactions: Buffer[] = [];
    for (const { payload, endOffset } of records) {
      const zxid = readTxnZxid(payload);
      const order = this.sequence.classify(zxid, bound);
      // Checking such a record may throw, so the good transactions before it are returned first.
      const needsCheck = order === "after a jump" || order === "beyond the bound";
      if (needsCheck && transactions.length > 0) break;
      if (order === "beyond the bound") {
        await this.sequence.reachBoundBefore(zxid, bound);
        break;
      }
      if (order === "after a jump") await this.sequence.requireEpochChange(zxid);
      // Known records precede our starting point, and a 3.7.1 follower may also log some twice (`sequence-breaks.ts`).
      if (order !== "already read") transactions.push(payload);
      this.sequence.movePast(zxid);
      cursor.bytes = endOffset;
    }
    return transactions;
  }

  private createLateLogError(bound: bigint): Refusal {
    return new Refusal([
      {
        code: "live-log-late",
        where: formatLogDirectory(this.server),
        message: `replication reads the transaction log in this directory, which ends at ${formatZxid(this.last)}, although the server has committed ${formatZxid(bound)}.`,
        fix: "Check whether its disk is full or hangs, and whether the dataLogDir argument names the directory that this server logs to. Then run the same command again.",
      },
    ]);
  }
}

function findLogAfter(log: string, { logs }: DataFiles): string | undefined {
  const firstZxid = parseFileZxid(log);
  return logs.find(({ name }) => parseFileZxid(name) > firstZxid)?.name;
}

function measureAverageBytes(records: readonly LogRecord[], startOffset: number): number {
  const endOffset = records.at(-1)?.endOffset ?? startOffset;
  return (endOffset - startOffset) / records.length;
}
