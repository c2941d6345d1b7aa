/**
 * Looks up transactions in the logs of a server that may still be writing them. A log can be large, so reading begins near the
 * wanted zxid, at a position that `seekLog` finds.
 */
import { waitFor } from "../../engine/wait";
import { parseFileZxid } from "../protocol/files/file-name";
import type { LogChanges } from "../protocol/files/log-changes";
import { readTxnZxid, type Txn } from "../protocol/files/txn";
import { isStartOfLaterEpoch } from "../protocol/files/zxid-order";
import { listServerFiles, type NamedFile } from "./data/data-directory";
import { seekLog } from "./data/seek-log";
import { streamLogs, walkLogs } from "./data/walk-logs";
import type { Server } from "./ensemble";
import { readLastLoggedZxid } from "./last-logged";

/**
 * Visits each transaction after the given zxid.
 * @param options.isDone asked after each log. @default every log is read
 * @returns false if a log is corrupt
 */
export async function walkServerLogs(
  { host, ensemble }: Server,
  { after, isDone }: { readonly after: bigint; readonly isDone?: () => boolean },
  visit: (txn: Txn, file: string) => void,
): Promise<boolean> {
  const { dataLogDir } = ensemble;
  const { logs } = await listServerFiles(host, ensemble);
  const firstLog = findLogCovering(logs, after);
  // If all logs begin later, they are read from their beginning.
  const startAt = firstLog ? await seekLog(host, { ...firstLog, dataLogDir }, after) : undefined;
  return walkLogs(host, { dataLogDir, logs, after, startAt, isDone }, visit);
}

/**
 * Reads the record of one transaction.
 * @returns undefined if the server's logs do not have that transaction
 */
export async function findLoggedTxn({ host, ensemble }: Server, zxid: bigint): Promise<Buffer | undefined> {
  const { dataLogDir } = ensemble;
  const { logs } = await listServerFiles(host, ensemble);
  const log = findLogCovering(logs, zxid);
  if (!log) return undefined;
  const startAt = await seekLog(host, { ...log, dataLogDir }, zxid);
  let firstAtOrAfterZxid: Buffer | undefined;
  const reading = streamLogs(host, { dataLogDir, names: [log.name], start: startAt }, (payload) => {
    if (readTxnZxid(payload) >= zxid) firstAtOrAfterZxid ??= Buffer.from(payload);
  });
  // The stream yields after each chunk, which lets us stop before the end of the log.
  for await (const _ of reading) if (firstAtOrAfterZxid) break;
  return firstAtOrAfterZxid && readTxnZxid(firstAtOrAfterZxid) === zxid ? firstAtOrAfterZxid : undefined;
}

/** A log is named after its first transaction, so a zxid can only be in the last log that begins at or before it. */
function findLogCovering(logs: readonly NamedFile[], zxid: bigint): NamedFile | undefined {
  return logs.findLast(({ name }) => parseFileZxid(name) <= zxid);
}

/**
 * Adds the transaction whose zxid is in the snapshot's name to the changes that will be merged with that snapshot. A snapshot
 * should contain that transaction already, but if it is a multi, a 3.4 server may have written only a part (ZOOKEEPER-3127).
 *
 * Call this before adding any later transaction. Does nothing if the logs no longer have the transaction.
 */
export async function applySnapshotTxn(
  server: Server,
  snapshot: NamedFile,
  changes: LogChanges,
): Promise<void> {
  const payload = await findLoggedTxn(server, parseFileZxid(snapshot.name));
  if (payload) changes.addSnapshotTxn(snapshot.name, payload);
}

/** A leader applies a transaction once a quorum has logged it, so its own log may lag by the time of one sync. */
const LOG_LAG_TIMEOUT_MS = 2_000;

/**
 * Waits briefly until the server's logs contain the last zxid that it reports in `srvr`.
 * @returns the reported zxid, even if the logs have not reached it in time. Undefined if the server does not serve.
 */
export async function awaitLogsReachReportedZxid(server: Server): Promise<bigint | undefined> {
  const answer = await server.status();
  if (answer.kind !== "serving") return undefined;
  // `found` is the text for a message, and this wait has none.
  const observe = async () => ({ done: await haveLogsReached(server, answer.zxid), found: "" });
  await waitFor(observe, { timeoutMs: LOG_LAG_TIMEOUT_MS });
  return answer.zxid;
}

async function haveLogsReached(server: Server, reportedZxid: bigint): Promise<boolean> {
  const loggedZxid = (await readLastLoggedZxid(server)) ?? 0n;
  // A leader that has committed nothing yet reports the start of its epoch, which no log will ever contain.
  return loggedZxid >= reportedZxid || isStartOfLaterEpoch(reportedZxid, loggedZxid);
}
