/**
 * Tells the operator which points in a server's history can be backed up, after a backup could not reach the requested one. Each
 * range begins at a snapshot, and lasts as long as the logs continue without a gap.
 */
import { formatZxid } from "../protocol/files/file-name";
import type { DataFiles } from "../server/data/data-directory";
import type { Server } from "../server/ensemble";
import { walkUnbrokenLogs } from "./unbroken-logs";

/** A transaction's place in history. The time is that of the leader's clock. */
export interface TxnPoint {
  readonly zxid: bigint;
  readonly timeMs: number;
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
  let coveredUpTo = -1n;
  for (const after of starts) {
    if (after <= coveredUpTo) continue;
    const range = await readRange(server, files, after);
    ranges.push(range.text);
    coveredUpTo = range.lastZxid;
  }
  return ranges;
}

/** Walks the logs from `after` to their end or their first gap. A range without transactions is described as `after` alone. */
async function readRange(
  server: Server,
  files: DataFiles,
  after: bigint,
): Promise<{ readonly text: string; readonly lastZxid: bigint }> {
  let first: TxnPoint | undefined;
  let last: TxnPoint | undefined;
  const { lastZxid } = await walkUnbrokenLogs(server, { ...files, after }, ({ zxid, time }) => {
    last = { zxid, timeMs: Number(time) };
    first ??= last;
    return "continue";
  });
  if (!first || !last) return { text: formatZxid(after), lastZxid };
  return { text: `${formatTxnPoint(first)} to ${formatTxnPoint(last)}`, lastZxid };
}

export function formatTxnPoint({ zxid, timeMs }: TxnPoint): string {
  return `${formatZxid(zxid)} (${new Date(timeMs).toISOString()})`;
}
