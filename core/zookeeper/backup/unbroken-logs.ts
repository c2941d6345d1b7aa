/**
 * Follows a server's transactions from a snapshot on, for as long as none is missing. A move needs all logs to be intact
 * (`chain-logs.ts`), whereas a backup can end before a gap, or before damage in the middle of a log.
 */
import { formatZxid, parseFileZxid } from "../protocol/files/file-name";
import type { LogEnd } from "../protocol/files/log-end";
import { parseTxn, type Txn } from "../protocol/files/txn";
import { classifyZxidOrder, findZxidGap } from "../protocol/files/zxid-order";
import { selectLogsToReplay, type DataFiles } from "../server/data/data-directory";
import { seekLog } from "../server/data/seek-log";
import { streamLogs } from "../server/data/walk-logs";
import type { Server } from "../server/ensemble";

export interface LogWalk {
  /** The last transaction that was visited, or else the zxid at which the walk began. */
  readonly lastZxid: bigint;
  /** See `FileSet.epochEnds`. */
  readonly epochEnds: readonly bigint[];
  /** What was found instead of the transaction after `lastZxid`. Absent if the visitor or the logs' end stopped the walk. */
  readonly gap?: string;
}

/** Visits each transaction after the zxid once, in order, until the visitor returns `stop`. */
export async function walkUnbrokenLogs(
  { host, ensemble: { dataLogDir } }: Server,
  { snapshots, logs, after }: DataFiles & { readonly after: bigint },
  visit: (txn: Txn, file: string, payload: Buffer) => "stop" | "continue",
): Promise<LogWalk> {
  const evidence = { snapshotZxids: snapshots.map(({ name }) => parseFileZxid(name)) };
  const epochEnds: bigint[] = [];
  let lastZxid = after;
  let end: Pick<LogWalk, "gap"> | undefined;
  /** Set after a log that does not end cleanly. Only the very next zxid then proves that nothing is missing. */
  let damage: { readonly kind: LogEnd["kind"]; readonly text: string } | undefined;

  const visitRecord = (payload: Buffer, file: string) => {
    const txn = parseTxn(payload);
    if (end || txn.zxid <= lastZxid) return;
    const isNext = classifyZxidOrder(lastZxid, txn.zxid) === "next";
    const gap = isNext ? undefined : (damage?.text ?? findZxidGap(lastZxid, txn.zxid, evidence));
    if (gap !== undefined) {
      end = { gap };
      return;
    }
    if (!isNext) epochEnds.push(lastZxid);
    damage = undefined;
    lastZxid = txn.zxid;
    if (visit(txn, file, payload) === "stop") end = {};
  };

  const names = selectLogsToReplay(logs, after);
  for (const log of logs.filter(({ name }) => names.includes(name))) {
    const start =
      parseFileZxid(log.name) < after ? await seekLog(host, { ...log, dataLogDir }, after) : undefined;
    const reading = streamLogs(host, { dataLogDir, names: [log.name], start }, visitRecord);
    let step = await reading.next();
    while (!step.done && !end) step = await reading.next();
    if (!step.done) await reading.return([]);
    if (end) return { lastZxid, epochEnds, ...end };
    const logEnd = step.value?.[0]?.verdict.end;
    if (logEnd && logEnd.kind !== "clean")
      damage = {
        kind: logEnd.kind,
        text: logEnd.kind === "corrupt" ? `damage (${logEnd.broken.text})` : `${log.name} cut short`,
      };
  }
  // A partial record at the very end was never acknowledged by this server.
  const gap = damage?.kind === "corrupt" ? damage.text : findZxidGap(lastZxid, undefined, evidence);
  return { lastZxid, epochEnds, gap };
}

/**
 * Describes the stretches of history that a server's files hold, such as
 * `0x100000001 (2030-01-31T20:00:00.000Z) to 0x100000a31 (2030-01-31T22:15:00.000Z)`.
 * @param starts the zxids after which a stretch can begin, in ascending order
 */
export async function describeCoveredRanges(
  server: Server,
  files: DataFiles,
  starts: readonly bigint[],
): Promise<string[]> {
  const ranges: string[] = [];
  let covered = -1n;
  for (const after of starts) {
    if (after <= covered) continue;
    let first: TxnPoint | undefined;
    let last: TxnPoint | undefined;
    const walk = await walkUnbrokenLogs(server, { ...files, after }, ({ zxid, time }) => {
      last = { zxid, timeMs: Number(time) };
      first ??= last;
      return "continue";
    });
    ranges.push(first && last ? `${formatTxnPoint(first)} to ${formatTxnPoint(last)}` : formatZxid(after));
    covered = walk.lastZxid;
  }
  return ranges;
}

/** A transaction's place in history. The time is that of the leader's clock. */
export interface TxnPoint {
  readonly zxid: bigint;
  readonly timeMs: number;
}

export function formatTxnPoint({ zxid, timeMs }: TxnPoint): string {
  return `${formatZxid(zxid)} (${new Date(timeMs).toISOString()})`;
}
