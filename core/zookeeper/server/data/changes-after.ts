/** Reads from transaction logs what clients have written after a given zxid. The servers need not run. */
import type { Host } from "../../../host/contract";
import { zxidOf } from "../../protocol/files/file-name";
import { changesOf, type Txn } from "../../protocol/files/txn";
import { OpCode } from "../../protocol/files/txn-types";
import { findGap } from "../../protocol/files/zxid-order";
import { headerOf, isRelayed } from "../../protocol/mark";
import { listFiles, type Folders } from "./data-directory";
import { walkLogs, type LogPosition } from "./walk-logs";

/** The last transaction that is safe, because the other ensemble has it too. */
export interface Since {
  readonly zxid: string;
  /** Where this server's log has it. Saves reading what comes before. */
  readonly end?: LogPosition;
  /** Whether the server has followed live. Then what the relay wrote does not count. @default false */
  readonly follows?: boolean;
}

/**
 * Sessions, failed requests such as our own test write, and what a leader deletes by itself do not count.
 * @returns kinds of writes with their top-level znodes, such as `create /app`. Undefined if none was found, but there
 *   may be some: `since` is unknown, or a log is missing or corrupt.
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
  // Autopurge deletes the oldest files. If the rest begins with a new epoch, the zxids alone do not show that.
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
      // A standby outlives its first logs. They had no write of a client, or the relay would have stopped there.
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
