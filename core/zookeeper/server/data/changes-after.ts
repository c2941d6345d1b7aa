/** Reads from transaction logs what clients have written after a given zxid. The servers need not run. */
import type { Host } from "../../../host/contract";
import { zxidOf } from "../../protocol/files/file-name";
import { changesOf, type Txn } from "../../protocol/files/txn";
import { OpCode } from "../../protocol/files/txn-types";
import { findGap } from "../../protocol/files/zxid-order";
import { headerOf, isRelayed } from "../../protocol/mark";
import { listFiles, type Folders } from "./data-directory";
import { walkLogs, type LogPosition } from "./walk-logs";

/** The last transaction that both ensembles have. Only later writes are reported. */
export interface Since {
  readonly zxid: string;
  /** The position of that transaction in this server's log, which avoids reading the earlier records. */
  readonly end?: LogPosition;
  /** Whether the server has replicated live, in which case the relay's writes are ignored. @default false */
  readonly follows?: boolean;
}

/**
 * Lists the clients' writes after `since`. Ignores session events, failed requests such as the test write, and the
 * leader's own deletions.
 * @returns the kinds of writes with their top-level znodes, such as `create /app`. Undefined if no write was found but
 *   writes cannot be ruled out, because `since` is unknown or a log is missing or corrupt.
 */
export async function changesAfter(
  host: Host,
  folders: Folders,
  since: Since | undefined,
): Promise<readonly string[] | undefined> {
  if (!since) return undefined;
  const safe = BigInt(since.zxid);
  const { snapshots, logs } = await listFiles(host, folders);
  const changes = new Set<string>();
  const snapshotZxids = snapshots.map(({ name }) => zxidOf(name));
  // Autopurge deletes the oldest files. If the remaining logs begin with a new epoch, their zxids alone do not reveal
  // the gap.
  let isStartMissing =
    snapshots.length > 0 &&
    snapshotZxids.every((zxid) => zxid > safe) &&
    logs.length > 0 &&
    logs.every(({ name }) => zxidOf(name) > safe + 1n);
  let hasGap = false;
  let last = safe;
  const unread = { dataLogDir: folders.dataLogDir, logs, after: safe, end: since.end };
  const isIntact = await walkLogs(host, unread, (txn, file, payload) => {
    if (findGap(last, txn.zxid, { snapshotZxids })) {
      if (last === safe) isStartMissing = true;
      else hasGap = true;
    }
    if (txn.zxid > last) last = txn.zxid;
    if (since.follows && isRelayed(headerOf(payload))) {
      // A long-running replica purges its first logs. The purged logs held no client writes, or the relay would have
      // stopped.
      isStartMissing = false;
      return;
    }
    for (const write of writesOf(file, txn)) changes.add(write);
  });
  const isComplete = isIntact && !isStartMissing && !hasGap && !findGap(last, undefined, { snapshotZxids });
  return isComplete || changes.size > 0 ? [...changes] : undefined;
}

function writesOf(file: string, txn: Txn): string[] {
  if (txn.type === OpCode.deleteContainer) return [];
  return changesOf(file, txn).map(({ kind, path }) => `${kind} /${path.split("/")[1] ?? ""}`);
}
