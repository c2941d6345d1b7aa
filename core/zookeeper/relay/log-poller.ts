/**
 * Looks once for new transactions in one server's logs, and remembers where it has stopped. `log-reader.ts` repeats that until
 * there are some.
 *
 * This file finds the records, moving from one log file to the next. `zxid-sequence.ts` judges their zxids, and knows whether the
 * *bound* is reached, which is the committed zxid up to which the caller reads.
 *
 * Unlike `streamLogs`, this reads small ranges: each takes one round trip, and the host does not have to scan the
 * preallocated zeros behind the last record. Both matter when polling.
 */
import { parseFileZxid } from "../protocol/files/file-name";
import type { LogEnd } from "../protocol/files/log-end";
import { listServerFiles, selectLogsToReplay, type DataFiles } from "../server/data/data-directory";
import type { LogPosition } from "../server/data/walk-logs";
import type { Server } from "../server/ensemble";
import { READ_SIZE_BYTES, readLogRecords, type LogRecord } from "./log-records";
import type { ZxidSequence } from "./zxid-sequence";

/** A read is this much larger than the expected records, whose sizes vary. */
const READ_SIZE_FACTOR = 1.5;

/** A log file, and in `bytes` the offset of its next unread record. The offset advances as records are read. */
type LogCursor = { readonly log: string; bytes: number };

type Progress =
  /** There is at least one. */
  | { readonly kind: "transactions"; readonly transactions: Buffer[] }
  /** No further transaction precedes the bound. */
  | { readonly kind: "bound reached" };

type PollResult = Progress | { readonly kind: "not logged yet" };

/** The outcome of reading on in one log file. */
type FileRead =
  Progress | { readonly kind: "end of file"; readonly end: LogEnd } | { readonly kind: "purged" };

export class LogPoller {
  /** Undefined while no log file is chosen: before the first read, and after the file was purged. */
  cursor: LogCursor | undefined;
  /** The average size of the most recently read records. */
  private averageRecordBytes = 256;

  /** @param bookmark the position of a record that was read before, so that earlier records of its log are skipped */
  constructor(
    private readonly server: Server,
    private readonly sequence: ZxidSequence,
    private readonly bookmark: LogPosition | undefined,
  ) {}

  /**
   * @throws Refusal if the logs have a gap
   * @throws BrokenFileError if a log other than the newest is corrupt
   */
  async poll(bound: bigint): Promise<PollResult> {
    // Usually the current file has the next transactions, and the files need not be listed.
    if (this.cursor) {
      const read = await this.readFile(this.cursor, bound);
      if (read.kind === "transactions" || read.kind === "bound reached") return read;
    }
    return this.listAndReadFiles(bound);
  }

  /**
   * Lists the log files, and reads from the current one onwards until one has new transactions. The current file is read
   * again even if it has just ended, because the server may have added to it before starting the next.
   */
  private async listAndReadFiles(bound: bigint): Promise<PollResult> {
    const files = await listServerFiles(this.server.host, this.server.ensemble);
    this.cursor ??= this.beginInFirstNeededLog(files);
    if (!this.cursor) return this.judgeEndOfLogs(bound, files);

    for (;;) {
      const log: string = this.cursor.log;
      const read = await this.readFile(this.cursor, bound);
      // After a purge, a new listing may show a later log that still continues the sequence.
      if (read.kind === "purged") return this.listAndReadFiles(bound);
      if (read.kind !== "end of file") return read;

      const nextLog = findLogAfter(log, files);
      if (nextLog === undefined) return this.judgeEndOfNewestLog(read.end, bound, files);
      if (read.end.kind === "corrupt") throw read.end.broken;
      this.cursor = { log: nextLog, bytes: 0 };
    }
  }

  /** @returns undefined if the server has no log */
  private beginInFirstNeededLog({ logs }: DataFiles): LogCursor | undefined {
    const [log] = selectLogsToReplay(logs, this.sequence.last);
    if (log === undefined) return undefined;
    this.sequence.beginInLog(parseFileZxid(log));
    return { log, bytes: log === this.bookmark?.log ? this.bookmark.bytes : 0 };
  }

  private judgeEndOfNewestLog(end: LogEnd, bound: bigint, files: DataFiles): PollResult {
    // A record that is still being written can look corrupt. The logs then do not end here, so a later poll has to decide.
    if (end.kind === "corrupt") return { kind: "not logged yet" };
    return this.judgeEndOfLogs(bound, files);
  }

  private judgeEndOfLogs(bound: bigint, files: DataFiles): PollResult {
    const isReached = this.sequence.tryReachBoundAtEndOfLogs(bound, files);
    return { kind: isReached ? "bound reached" : "not logged yet" };
  }

  /** Reads on in one file, past any records that were read before. Forgets the cursor if the file was purged. */
  private async readFile(cursor: LogCursor, bound: bigint): Promise<FileRead> {
    const advanceCursor = ({ endOffset }: LogRecord) => {
      cursor.bytes = endOffset;
    };
    for (;;) {
      const read = await readLogRecords(this.server, cursor, { length: this.estimateReadSizeBytes(bound) });
      if (read.kind === "file missing") {
        this.cursor = undefined;
        return { kind: "purged" };
      }
      if (read.kind === "end of log" && read.records.length === 0)
        return { kind: "end of file", end: read.end };

      this.averageRecordBytes = measureAverageBytes(read.records, cursor.bytes);
      const transactions = await this.sequence.takeTransactions(read.records, bound, advanceCursor);
      if (transactions.length > 0) return { kind: "transactions", transactions };
      if (this.sequence.hasReached(bound)) return { kind: "bound reached" };
    }
  }

  private estimateReadSizeBytes(bound: bigint): number {
    // Until the last known transaction has been found in the file, any number of records may still lie before it.
    if (!this.sequence.logContinuesFromLast) return READ_SIZE_BYTES.max;
    const missingRecords = Number(bound - this.sequence.last);
    const expectedBytes = Math.ceil(READ_SIZE_FACTOR * missingRecords * this.averageRecordBytes);
    return Math.min(READ_SIZE_BYTES.max, READ_SIZE_BYTES.min + expectedBytes);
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
