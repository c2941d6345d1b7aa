/**
 * Reads the transaction log of one server, while the server is still writing it, and returns each transaction once, in
 * order and without gaps. `ensemble-log-reader.ts` chooses the server, and turns to another if this log has a gap.
 *
 * The end of a log may not be committed yet, so the caller passes a *bound*: a zxid that the server has reported as committed.
 * A new leader reports the start of its epoch, which is in no log. Such a bound is reached once all earlier transactions are read.
 *
 * This file waits until the server has logged the next transaction. `log-poller.ts` reads the files, and `zxid-sequence.ts`
 * checks that nothing is missing.
 */
import { setTimeout as pause } from "node:timers/promises";
import { Refusal } from "../../engine/errors";
import { formatZxid } from "../protocol/files/file-name";
import type { LogPosition } from "../server/data/walk-logs";
import type { Server } from "../server/ensemble";
import { LogPoller } from "./log-poller";
import { formatLogDirectory, ZxidSequence } from "./zxid-sequence";

/**
 * How long to wait for a committed transaction to appear in the log. A leader may commit a transaction that its
 * followers have synced, shortly before its own log contains it.
 */
const LOG_WRITE_TIMEOUT_MS = 10_000;
const POLL_INTERVAL_MS = 10;

export class LogReader {
  private readonly sequence: ZxidSequence;
  private readonly poller: LogPoller;

  /**
   * @param after the zxid after which reading begins
   * @param bookmark the position of a record at or before `after` in this server's log, so that earlier records are skipped
   */
  constructor(
    readonly server: Server,
    after: bigint,
    bookmark?: LogPosition,
  ) {
    this.sequence = new ZxidSequence(server, after);
    this.poller = new LogPoller(server, this.sequence, bookmark);
  }

  /** The log file and offset of the next unread record, once a file is chosen. */
  get position(): LogPosition | undefined {
    return this.poller.cursor;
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
      const result = await this.poller.poll(bound);
      if (result.kind === "transactions") return result.transactions;
      if (result.kind === "bound reached") return [];
      if (performance.now() > giveUpAt) throw this.createLateLogError(bound);
      await pause(POLL_INTERVAL_MS);
    }
    return [];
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
