/**
 * Reads the committed transactions of an ensemble, each once and in order, from whichever server's log has them.
 * `log-source-chooser.ts` picks the server, and `log-reader.ts` reads its log.
 *
 * A caller that knows how far it wants to read needs only `readNext`. `log-tailer.ts`, which follows the ensemble without
 * end, runs the three steps of a read itself: `pollServers`, `chooseSource` and `readBatch`.
 */
import { setTimeout as pause } from "node:timers/promises";
import { HostUnreachable, Refusal } from "../../engine/errors";
import { Deadline } from "../../host/deadline";
import { BrokenFileError } from "../protocol/files/broken-file";
import { getEpoch } from "../protocol/files/zxid-order";
import type { LogPosition } from "../server/data/walk-logs";
import type { Server } from "../server/ensemble";
import { LogReader } from "./log-reader";
import { LogSourceChooser, type LogSource, type ServerPoll } from "./log-source-chooser";
import { LEADER_SILENCE_TIMEOUT_MS, leaderSilentProblem } from "./peers";

const RETRY_DELAY_MS = 25;

/** The position of an already processed transaction in one server's log. It saves reading that log from its beginning. */
export interface Bookmark extends LogPosition {
  readonly server: string;
}

export class EnsembleLogReader {
  private readonly chooser: LogSourceChooser;
  /** Reads the log of the server that was chosen last. */
  private reader: LogReader | undefined;

  /** @param after the zxid after which reading begins */
  constructor(
    private readonly servers: readonly Server[],
    private readonly after: bigint,
    private readonly bookmark?: Bookmark,
  ) {
    this.chooser = new LogSourceChooser(servers);
  }

  /** The last transaction that was read. */
  get last(): bigint {
    return this.reader?.last ?? this.after;
  }

  hasReached(zxid: bigint): boolean {
    return this.reader?.hasReached(zxid) ?? this.after >= zxid;
  }

  /**
   * Returns the next transactions, or none once `upTo` has been reached.
   * @param upTo a zxid that the ensemble has committed
   * @throws Refusal if no server has the next transaction, or if the ensemble has no leader for a minute
   */
  async readNext(upTo: bigint, signal: AbortSignal): Promise<Buffer[]> {
    const deadline = new Deadline(LEADER_SILENCE_TIMEOUT_MS);
    for (let attempt = 1; !this.hasReached(upTo); attempt++) {
      signal.throwIfAborted();
      if (deadline.remaining() === 0) throw new Refusal([leaderSilentProblem(this.servers)]);
      const reusedSource = attempt === 1 ? this.reuseCurrentSource(upTo) : undefined;
      const source = reusedSource ?? (await this.findSourceUpTo(upTo));
      const transactions = source ? await this.readBatch(source, signal) : [];
      if (transactions.length > 0) {
        this.chooser.forgetGaps();
        return transactions;
      }
      if (!this.hasReached(upTo)) await pause(RETRY_DELAY_MS);
    }
    return [];
  }

  /** @returns undefined while the ensemble has no leader that has committed what was read */
  pollServers(): Promise<ServerPoll | undefined> {
    return this.chooser.pollServers(this.reader?.server, this.last);
  }

  /** @throws Refusal or BrokenFileError if no server's log has the next transaction */
  chooseSource(poll: ServerPoll): LogSource {
    return this.chooser.chooseSource(poll, this.last);
  }

  /**
   * Returns the next transactions of one server.
   * @returns an empty array if `zxid` is reached, or if this log cannot be read. Poll and choose again in either case.
   */
  async readBatch({ server, zxid }: LogSource, signal: AbortSignal): Promise<Buffer[]> {
    try {
      const transactions = await this.switchReaderTo(server).readBatch(zxid, signal);
      const hasReadEverything = transactions.length === 0;
      if (hasReadEverything) this.chooser.forgetGaps();
      return transactions;
    } catch (error) {
      // After a gap or damage, another server is chosen next. An unreachable host is simply tried again.
      if (error instanceof Refusal || error instanceof BrokenFileError) this.chooser.markGap(server, error);
      else if (!(error instanceof HostUnreachable)) throw error;
      return [];
    }
  }

  /**
   * Keeps reading from the same server if `upTo` is in the epoch that is being read. Within an epoch, every log is a
   * prefix of the leader's, so there is no need to ask who leads. That saves round trips while writes are paused.
   */
  private reuseCurrentSource(upTo: bigint): LogSource | undefined {
    const { reader } = this;
    if (!reader || getEpoch(reader.last) !== getEpoch(upTo)) return undefined;
    return { server: reader.server, zxid: upTo };
  }

  /** @returns undefined while the ensemble has no leader */
  private async findSourceUpTo(upTo: bigint): Promise<LogSource | undefined> {
    const poll = await this.pollServers();
    if (!poll) return undefined;
    const { server, zxid } = this.chooseSource(poll);
    return { server, zxid: zxid < upTo ? zxid : upTo };
  }

  private switchReaderTo(server: Server): LogReader {
    if (this.reader?.server.name === server.name) return this.reader;
    const bookmark = this.bookmark?.server === server.name ? this.bookmark : undefined;
    this.reader = new LogReader(server, this.last, bookmark);
    return this.reader;
  }
}
