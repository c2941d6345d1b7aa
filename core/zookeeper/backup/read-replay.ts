/**
 * Reads the logs that a backup applies to one snapshot, its *base*. The logs fall into two parts:
 *
 *     base.zxid ── applied to the snapshot ──► requested point ── later changes ──► base.horizon
 *
 * The *horizon* is the last transaction that the snapshot may reflect, because a server keeps committing while it
 * writes one. The second part is not applied. It serves to prove that the snapshot reflects none of it
 * (`later-changes.ts`).
 */
import { formatZxid } from "../protocol/files/file-name";
import type { LogChanges } from "../protocol/files/log-changes";
import type { Txn } from "../protocol/files/txn";
import { isStartOfLaterEpoch } from "../protocol/files/zxid-order";
import { applySnapshotTxn } from "../server/donor-files";
import { LaterChanges } from "./later-changes";
import type { Base, ServerHistory } from "./server-history";
import { walkUnbrokenLogs, type LogWalk } from "./unbroken-logs";

/** The last transaction to include, by its zxid or by the leader's clock. Both are inclusive. */
export type Until =
  { readonly zxid: bigint; readonly timeMs?: never } | { readonly timeMs: number; readonly zxid?: never };

export interface Replay {
  /** The changes up to the requested point. */
  readonly changes: LogChanges;
  /** The time of the last transaction in `changes`. Absent if they have none. */
  readonly timeMs?: number;
  /** The zxids after which the logs begin a new epoch. */
  readonly epochEnds: readonly bigint[];
  /** The changes after the requested point. Absent if the logs break off before the base's horizon. */
  readonly laterChanges?: LaterChanges;
  /** Why the logs do not reach the requested point. Absent if they do reach it. */
  readonly gap?: string;
}

interface ReplayRequest {
  readonly base: Base;
  /** Receives the changes up to the requested point. The caller closes it. */
  readonly changes: LogChanges;
  /** @default the last committed transaction */
  readonly until?: Until;
}

/** The requested point lies before the first transaction that exceeds either limit. Without any, it is the end of the logs. */
interface Limits {
  readonly maxZxid: bigint | undefined;
  readonly maxTimeMs: number | undefined;
}

/** Reads the logs from the base to the requested point, and on to the base's horizon. */
export async function readReplay(
  history: ServerHistory,
  { base, changes, until }: ReplayRequest,
): Promise<Replay> {
  const { server } = history;
  // A serving server's logs may end with proposals that are not committed yet, so a request by time has a zxid limit too.
  const limits: Limits = { maxZxid: until?.zxid ?? history.committedZxid, maxTimeMs: until?.timeMs };

  // The transaction whose zxid is in the snapshot's name is applied again, because 3.4 may have included only half of a multi.
  if (base.snapshot) await applySnapshotTxn(server, base.snapshot, changes);
  const splitter = new TxnSplitter(changes, limits, base.horizon);
  const walk = await walkUnbrokenLogs(server, { ...history, after: base.zxid }, (txn, file, payload) =>
    splitter.add(txn, file, payload),
  );

  const laterChanges = hasWalkReached(walk, base.horizon) ? splitter.laterChanges : undefined;
  const replay = { changes, timeMs: splitter.lastAppliedTimeMs, epochEnds: walk.epochEnds, laterChanges };
  const isComplete = splitter.hasExceededLimits || hasWalkReached(walk, limits.maxZxid);
  return isComplete ? replay : { ...replay, gap: describeEarlyEnd(walk) };
}

/** Sorts transactions into those within the limits, which are applied, and the later ones. */
class TxnSplitter {
  readonly laterChanges = new LaterChanges();
  lastAppliedTimeMs: number | undefined;
  /** Set by the first transaction after the requested point. All that follow it count as later, whatever their times are. */
  hasExceededLimits = false;

  constructor(
    private readonly appliedChanges: LogChanges,
    private readonly limits: Limits,
    private readonly horizon: bigint | undefined,
  ) {}

  add(txn: Txn, file: string, payload: Buffer): "stop" | "continue" {
    if (exceedsLimits(txn, this.limits)) this.hasExceededLimits = true;
    if (this.hasExceededLimits) {
      this.laterChanges.add(file, txn);
    } else {
      this.appliedChanges.add(file, payload);
      this.lastAppliedTimeMs = Number(txn.time);
    }
    return this.needsTxnsAfter(txn.zxid) ? "continue" : "stop";
  }

  private needsTxnsAfter(zxid: bigint): boolean {
    const mayApplyMore = !this.hasExceededLimits && zxid !== this.limits.maxZxid;
    if (mayApplyMore) return true;

    // If even the first transaction after the snapshot is later than the requested time, the snapshot may be too. The
    // caller then turns to an older one, so reading on would be useless.
    const isBaseTooNew = this.limits.maxTimeMs !== undefined && this.lastAppliedTimeMs === undefined;
    if (isBaseTooNew) return false;

    // The later changes are needed up to the horizon. A base without a horizon needs them up to the end of the logs.
    return this.horizon === undefined || zxid < this.horizon;
  }
}

function exceedsLimits({ zxid, time }: Txn, { maxZxid, maxTimeMs }: Limits): boolean {
  if (maxZxid !== undefined && zxid > maxZxid) return true;
  return maxTimeMs !== undefined && time > maxTimeMs;
}

/**
 * Whether the walk has visited every transaction up to `zxid`.
 * @param zxid undefined stands for the end of the logs
 */
function hasWalkReached({ lastZxid, gap }: LogWalk, zxid: bigint | undefined): boolean {
  if (zxid !== undefined && lastZxid >= zxid) return true;
  if (gap !== undefined) return false;
  if (zxid === undefined) return true;
  // A new leader that has committed nothing yet reports the start of its epoch as its zxid. That is no transaction, so logs
  // that end in an earlier epoch lack nothing.
  return isStartOfLaterEpoch(zxid, lastZxid);
}

function describeEarlyEnd({ lastZxid, gap }: LogWalk): string {
  const last = formatZxid(lastZxid);
  return gap ? `a gap in the logs after ${last}: ${gap}` : `transactions up to ${last}`;
}
