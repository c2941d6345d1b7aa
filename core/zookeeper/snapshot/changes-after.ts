/** Reads from transaction logs what clients have written after a given zxid. The servers need not run. */
import type { Host } from "../../transports/contract";
import { parseFileName } from "../files/file-name";
import { changesOf, type Txn } from "../files/txn";
import { OpCode } from "../files/txn-types";
import { counterOf, zxidOrder } from "../files/zxid-order";
import { headerOf, isRelayed } from "../live/mark";
import { listFiles, type Folders } from "./judge-files";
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
  let last = safe;
  let isComplete = true;
  const unread = { dataLogDir: folders.dataLogDir, logs, after: safe, end: since.end };
  const isIntact = await walkLogs(host, unread, (txn, file, payload) => {
    if (zxidOrder(last, txn.zxid) === "gap") isComplete = false;
    if (txn.zxid > last) last = txn.zxid;
    if (since.follows && isRelayed(headerOf(payload))) return;
    for (const write of writesOf(file, txn)) changes.add(write);
  });
  // A follower that was sent a snapshot has no log of what is in it. A new epoch begins without a transaction.
  const newest = parseFileName(snapshots.at(-1)?.name ?? "")?.zxid ?? 0n;
  if (newest > last && counterOf(newest) > 0n) isComplete = false;
  return (isIntact && isComplete) || changes.size > 0 ? [...changes] : undefined;
}

function writesOf(file: string, txn: Txn): string[] {
  if (txn.type === OpCode.deleteContainer) return [];
  return changesOf(file, txn).map(({ kind, path }) => `${kind} /${path.split("/")[1] ?? ""}`);
}
