/**
 * Reads the snapshots and transaction logs of a server that may still be writing them. That is usually the donor, the server
 * whose data a move or a backup copies by merging its newest snapshot with the later logs.
 */
import { reportThroughput } from "../../engine/progress";
import { waitFor } from "../../engine/wait";
import type { ChildCounter } from "../protocol/files/child-counter";
import { checkLogsReachServerZxid } from "../protocol/files/choose-file-set";
import { parseFileName, parseFileZxid } from "../protocol/files/file-name";
import type { Bytes } from "../protocol/files/jute-stream";
import type { LogChanges } from "../protocol/files/log-changes";
import { SNAPSHOT_END_MARK } from "../protocol/files/snapshot";
import { readTxnZxid, type Txn } from "../protocol/files/txn";
import { decompressSnapshot } from "../protocol/files/unpack";
import { CannotMergeError } from "../protocol/files/znode-changes";
import { getDataFilePath, listServerFiles, type NamedFile } from "./data/data-directory";
import { seekLog } from "./data/seek-log";
import { streamLogs, walkLogs } from "./data/walk-logs";
import type { Server } from "./ensemble";
import { getChildCounter } from "./ensemble-settings";
import { readLastLoggedZxid } from "./last-logged";

/** A leader applies a transaction once a quorum has logged it, so its own log may lag by the time of one sync. */
const LOG_LAG_TIMEOUT_MS = 2_000;

/** Yields the snapshots that were complete when they were listed, newest first. */
export async function* listCompleteSnapshots(
  donor: Server,
  log: (line: string) => void,
): AsyncGenerator<NamedFile, void, void> {
  const { snapshots } = await listServerFiles(donor.host, donor.ensemble);
  for (const snapshot of snapshots.toReversed()) {
    if (await isSnapshotUnfinished(donor, snapshot))
      log(`skipped ${snapshot.name}, which is truncated or still being written`);
    else yield snapshot;
  }
}

/** @returns undefined if the server has no complete snapshot */
export async function findNewestCompleteSnapshot(donor: Server): Promise<NamedFile | undefined> {
  const discardLog = () => undefined;
  const { value: newest } = await listCompleteSnapshots(donor, discardLog).next();
  return newest ?? undefined;
}

/**
 * Whether a snapshot was truncated or still being written when it was listed. Always false for a compressed snapshot,
 * whose last bytes do not tell.
 */
export async function isSnapshotUnfinished(
  { host, ensemble }: Server,
  snapshot: NamedFile,
): Promise<boolean> {
  if (parseFileName(snapshot.name)?.compression !== "none") return false;
  const { length } = SNAPSHOT_END_MARK;
  const range = { start: Math.max(0, snapshot.bytes - length), length };
  const end = await host.readRange(getDataFilePath(ensemble.dataDir, snapshot.name), range);
  return !end?.equals(SNAPSHOT_END_MARK);
}

/**
 * Waits briefly until the server's logs contain the last zxid that it reports in `srvr`.
 * @returns the reported zxid, even if the logs have not reached it in time. Undefined if the server does not serve.
 */
export async function awaitLogsReachReportedZxid(donor: Server): Promise<bigint | undefined> {
  const answer = await donor.status();
  if (answer.kind !== "serving") return undefined;
  const observeLogged = async () => {
    const logged = (await readLastLoggedZxid(donor)) ?? 0n;
    return { done: checkLogsReachServerZxid(donor.name, logged, answer.zxid).length === 0, found: "" };
  };
  await waitFor(observeLogged, { timeoutMs: LOG_LAG_TIMEOUT_MS });
  return answer.zxid;
}

/**
 * Finds out how the server's release treats a `cversion` that overflows, which replaying its logs must imitate.
 * @returns undefined if the server does not serve, and its version was never recorded
 */
export async function readChildCounter(donor: Server): Promise<ChildCounter | undefined> {
  const answer = await donor.status();
  return getChildCounter(answer.kind === "serving" ? answer : donor.ensemble);
}

/**
 * Streams the snapshot uncompressed.
 * @throws CannotMergeError if it has grown since it was listed. It was then still being written, and may hold
 *   transactions that are later than the logs which are merged with it.
 */
export function streamSnapshot(
  { host, ensemble }: Server,
  { name, bytes: total }: NamedFile,
  log: (line: string) => void,
): Bytes {
  const streamListedBytes = async function* () {
    let received = 0;
    for await (const chunk of (await host.readStream(getDataFilePath(ensemble.dataDir, name))) as Bytes) {
      received += chunk.length;
      if (received > total) throw new CannotMergeError(`${name} was still being written`);
      yield chunk;
    }
  };
  return decompressSnapshot(name, reportThroughput(streamListedBytes(), { name, total }, log));
}

/**
 * Reads the transaction whose zxid is in the snapshot's name, and makes it the first of `changes`. Does nothing if the
 * logs no longer have it. {@link LogChanges.addSnapshotTxn} explains why the merge needs it.
 */
export async function applySnapshotTxn(
  server: Server,
  { name }: NamedFile,
  changes: LogChanges,
): Promise<void> {
  const payload = await findLoggedTxn(server, parseFileZxid(name));
  if (payload) changes.addSnapshotTxn(name, payload);
}

/**
 * Reads the record of one transaction, without reading its log from the beginning.
 * @returns undefined if the server's logs do not have that transaction
 */
export async function findLoggedTxn({ host, ensemble }: Server, zxid: bigint): Promise<Buffer | undefined> {
  const { dataLogDir } = ensemble;
  const { logs } = await listServerFiles(host, ensemble);
  const log = logs.findLast(({ name }) => parseFileZxid(name) <= zxid);
  if (!log) return undefined;
  const start = await seekLog(host, { ...log, dataLogDir }, zxid);
  let firstAtOrAfterZxid: Buffer | undefined;
  const reading = streamLogs(host, { dataLogDir, names: [log.name], start }, (payload) => {
    if (readTxnZxid(payload) >= zxid) firstAtOrAfterZxid ??= Buffer.from(payload);
  });
  // The stream yields after each chunk, which lets us stop before the end of the log.
  for await (const _ of reading) if (firstAtOrAfterZxid) break;
  return firstAtOrAfterZxid && readTxnZxid(firstAtOrAfterZxid) === zxid ? firstAtOrAfterZxid : undefined;
}

/**
 * Visits each transaction after the given zxid, without reading the earlier part of the first log.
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
  const first = logs.findLast(({ name }) => parseFileZxid(name) <= after);
  // Reading begins where the transaction `after` ends.
  const end = first && (await seekLog(host, { ...first, dataLogDir }, after));
  return walkLogs(host, { dataLogDir, logs, after, end, isDone }, visit);
}
