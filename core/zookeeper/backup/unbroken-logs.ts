/**
 * Follows a server's transactions from a snapshot on, for as long as none is missing. A move needs all logs to be intact
 * (`chain-logs.ts`), whereas a backup can end before a gap, or before damage in the middle of a log.
 *
 * {@link feedLogs} streams the records into a {@link TxnSequence}, which checks their order and passes them to the caller's visitor.
 * The walk ends when the visitor says `stop`, at the first gap, or at the end of the last log.
 */
import { parseFileZxid } from "../protocol/files/file-name";
import type { LogEnd } from "../protocol/files/log-end";
import { parseTxn, type Txn } from "../protocol/files/txn";
import { findProvenGap } from "../protocol/files/zxid-gaps";
import { classifyZxidOrder } from "../protocol/files/zxid-order";
import { selectLogsToReplay, type DataFiles } from "../server/data/data-directory";
import { seekLog } from "../server/data/seek-log";
import { streamLogs } from "../server/data/walk-logs";
import type { Server } from "../server/ensemble";

export interface LogWalk {
  /** The last transaction that was visited, or else the zxid at which the walk began. */
  readonly lastZxid: bigint;
  /** The zxids after which the logs begin a new epoch. The files alone cannot show whether such an epoch is complete. */
  readonly epochEnds: readonly bigint[];
  /** What was found instead of the transaction after `lastZxid`. Absent if the visitor or the logs' end stopped the walk. */
  readonly gap?: string;
}

type TxnVisitor = (txn: Txn, file: string, payload: Buffer) => "stop" | "continue";

interface WalkRequest extends DataFiles {
  /** The walk begins with the transaction after this zxid. */
  readonly after: bigint;
}

/** Visits each transaction once, in order, until the visitor returns `stop` or a transaction is missing. */
export async function walkUnbrokenLogs(
  server: Server,
  request: WalkRequest,
  visit: TxnVisitor,
): Promise<LogWalk> {
  const snapshotZxids = request.snapshots.map(({ name }) => parseFileZxid(name));
  const sequence = new TxnSequence(request.after, snapshotZxids, visit);
  for await (const _ of feedLogs(server, request, sequence)) {
    if (sequence.hasStopped()) break;
  }
  return sequence.finish();
}

/** Downloads the logs into `sequence`. Yields before it waits for more bytes, so that the caller can end the download. */
async function* feedLogs(
  { host, ensemble: { dataLogDir } }: Server,
  { logs, after }: WalkRequest,
  sequence: TxnSequence,
): AsyncGenerator<void, void, void> {
  const namesToRead = selectLogsToReplay(logs, after);
  for (const log of logs.filter(({ name }) => namesToRead.includes(name))) {
    // The first log usually begins long before `after`. Seeking only saves the download of those earlier records.
    const beginsEarlier = parseFileZxid(log.name) < after;
    const start = beginsEarlier ? await seekLog(host, { ...log, dataLogDir }, after) : undefined;

    const addRecord = (payload: Buffer, file: string) => sequence.add(payload, file);
    const [readLog] = yield* streamLogs(host, { dataLogDir, names: [log.name], start }, addRecord);
    if (readLog) sequence.endLog(log.name, readLog.verdict.end);
    yield;
  }
}

/** How a transaction follows the previous one. A gap has the text for {@link LogWalk.gap}. */
type Succession = { readonly kind: "next" | "new epoch" } | { readonly kind: "gap"; readonly gap: string };

/** Passes the records of consecutive logs to a visitor, for as long as they continue without a gap. */
class TxnSequence {
  private readonly epochEnds: bigint[] = [];
  /** Set after a log that does not end cleanly, until a later log continues with the very next zxid. */
  private damage: { readonly kind: LogEnd["kind"]; readonly text: string } | undefined;
  /** The result of the walk, once the visitor or a gap has stopped it. */
  private stoppedWalk: LogWalk | undefined;

  /**
   * @param snapshotZxids those of all the server's snapshots. At the end of an epoch or of the logs, the zxids of the records
   *   cannot reveal a gap, but a snapshot can: if its zxid lies beyond the last record, the logs lack the transactions up to it.
   */
  constructor(
    private lastZxid: bigint,
    private readonly snapshotZxids: readonly bigint[],
    private readonly visit: TxnVisitor,
  ) {}

  hasStopped(): boolean {
    return this.stoppedWalk !== undefined;
  }

  /** Ignores a record that is not newer than the last one, and the records that still arrive after a stop. */
  add(payload: Buffer, file: string): void {
    const txn = parseTxn(payload);
    if (this.hasStopped() || txn.zxid <= this.lastZxid) return;

    const succession = this.classify(txn.zxid);
    if (succession.kind === "gap") {
      this.stoppedWalk = { ...this.getWalkSoFar(), gap: succession.gap };
      return;
    }
    if (succession.kind === "new epoch") this.epochEnds.push(this.lastZxid);
    this.damage = undefined;
    this.lastZxid = txn.zxid;
    if (this.visit(txn, file, payload) === "stop") this.stoppedWalk = this.getWalkSoFar();
  }

  endLog(name: string, end: LogEnd): void {
    if (end.kind === "clean") return;
    const text = end.kind === "corrupt" ? `damage (${end.broken.text})` : `${name} cut short`;
    this.damage = { kind: end.kind, text };
  }

  finish(): LogWalk {
    return this.stoppedWalk ?? { ...this.getWalkSoFar(), gap: this.findGapAtEnd() };
  }

  private classify(zxid: bigint): Succession {
    if (classifyZxidOrder(this.lastZxid, zxid) === "next") return { kind: "next" };
    // The damaged part of the previous log may have held more transactions, even if a new epoch follows.
    if (this.damage) return { kind: "gap", gap: this.damage.text };
    const gap = findProvenGap(this.lastZxid, zxid, { snapshotZxids: this.snapshotZxids });
    return gap === undefined ? { kind: "new epoch" } : { kind: "gap", gap };
  }

  private findGapAtEnd(): string | undefined {
    // A last log that is merely cut short is no gap, because this server has never acknowledged the partial record.
    if (this.damage?.kind === "corrupt") return this.damage.text;
    // There is no next zxid, so only a later snapshot can show a gap.
    return findProvenGap(this.lastZxid, undefined, { snapshotZxids: this.snapshotZxids });
  }

  private getWalkSoFar(): LogWalk {
    return { lastZxid: this.lastZxid, epochEnds: this.epochEnds };
  }
}
