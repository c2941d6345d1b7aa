/**
 * Reads the committed transactions of an ensemble, each once and in order, from whichever server's log has them. A caller
 * repeats three steps. `log-tailer.ts` does so without end, and `read-next.ts` up to a given zxid.
 *
 * 1. `pollServers` asks who leads, and how far each server has committed.
 * 2. `chooseSource` picks the server whose log is read, normally the leader.
 * 3. `readBatch` reads the next transactions from that log.
 *
 * A log can have a *gap*: it lacks the next transaction, or is damaged there. The reader then remembers that server, and step 2
 * avoids it. A gap concerns only one place in the history, so it is forgotten once reading has got past that place.
 */
import { HostUnreachable, Refusal } from "../../engine/errors";
import { BrokenFileError } from "../protocol/files/broken-file";
import type { LogPosition } from "../server/data/walk-logs";
import type { Server } from "../server/ensemble";
import { LogReader } from "./log-reader";
import { LogSourceChooser, type LogSource, type ServerPoll } from "./log-source-chooser";

/** The position of an already processed transaction in one server's log. It saves reading that log from its beginning. */
export interface Bookmark extends LogPosition {
  readonly server: string;
}

type Batch =
  | { readonly kind: "transactions"; readonly transactions: Buffer[] }
  /** The source has no further committed transaction, or the signal was aborted. */
  | { readonly kind: "done" }
  /** The log has a gap, or its host is unreachable. Poll and choose again. */
  | { readonly kind: "failed" };

export class EnsembleLogReader {
  private readonly chooser: LogSourceChooser;
  /** Reads the log of the server that was chosen last. */
  private reader: LogReader | undefined;

  /** @param after the zxid after which reading begins */
  constructor(
    readonly servers: readonly Server[],
    private readonly after: bigint,
    private readonly bookmark?: Bookmark,
  ) {
    this.chooser = new LogSourceChooser(servers);
  }

  /** The last transaction that was read. */
  get last(): bigint {
    return this.reader?.last ?? this.after;
  }

  /** The server whose log was read last, if any. */
  get currentServer(): Server | undefined {
    return this.reader?.server;
  }

  hasReached(zxid: bigint): boolean {
    return this.reader?.hasReached(zxid) ?? this.after >= zxid;
  }

  /** @returns undefined while the ensemble has no leader that has committed what was read */
  pollServers(): Promise<ServerPoll | undefined> {
    return this.chooser.pollServers(this.currentServer, this.last);
  }

  /** @throws Refusal or BrokenFileError if no server's log has the next transaction */
  chooseSource(poll: ServerPoll): LogSource {
    return this.chooser.chooseSource(poll, this.last);
  }

  /** Reads the next transactions from the source's log, up to the zxid that it has committed. */
  async readBatch({ server, zxid }: LogSource, signal: AbortSignal): Promise<Batch> {
    try {
      const transactions = await this.switchReaderTo(server).readBatch(zxid, signal);
      if (transactions.length > 0) return { kind: "transactions", transactions };
      // Reading has got as far as this server has committed, and so past any gap that it was standing in for.
      this.forgetGaps();
      return { kind: "done" };
    } catch (error) {
      // An unreachable host is simply tried again.
      if (error instanceof Refusal || error instanceof BrokenFileError) this.chooser.markGap(server, error);
      else if (!(error instanceof HostUnreachable)) throw error;
      return { kind: "failed" };
    }
  }

  /** Lets {@link chooseSource} pick the servers again whose logs have had a gap. */
  forgetGaps(): void {
    this.chooser.forgetGaps();
  }

  private switchReaderTo(server: Server): LogReader {
    if (this.reader?.server.name === server.name) return this.reader;
    const bookmark = this.bookmark?.server === server.name ? this.bookmark : undefined;
    this.reader = new LogReader(server, this.last, bookmark);
    return this.reader;
  }
}
