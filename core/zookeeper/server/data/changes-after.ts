/** Reads from transaction logs what clients have written after a given zxid. The servers need not run. */
import type { Host } from "../../../host/contract";
import { parseFileZxid } from "../../protocol/files/file-name";
import { listTxnChanges, type Txn } from "../../protocol/files/txn";
import { OpCode } from "../../protocol/files/txn-types";
import { findProvenGap } from "../../protocol/files/zxid-gaps";
import { isRelayed, parseTxnHeader } from "../../protocol/mark";
import { listServerFiles, selectLogsToReplay, type DataDirectories, type DataFiles } from "./data-directory";
import { walkLogs, type LogPosition } from "./walk-logs";

/** The last transaction that both ensembles have. Only later writes are reported. */
export interface WriteBaseline {
  readonly zxid: string;
  /** The position of that transaction in this server's log, which avoids reading the earlier records. */
  readonly end?: LogPosition;
  /** Whether to ignore the writes that a live move's relay has replayed here from the other ensemble. @default false */
  readonly isReplicating?: boolean;
}

/**
 * How many logs are searched for examples of writes. Callers only need to know that there is a write, so more examples
 * are not worth reading months of logs.
 */
const SAMPLED_LOGS = 4;

/**
 * Lists the clients' writes after `since`. Ignores session events, failed requests such as our own probes, and the
 * leader's own deletions.
 * @returns one of three results:
 *   - examples of the writes, each with its kind and its top-level znode, such as `create /app`
 *   - an empty list if the logs prove that there was no write
 *   - undefined if none was found, but `since` is unknown or a log is missing or corrupt, so that one cannot be ruled out
 */
export async function listChangesAfter(
  host: Host,
  directories: DataDirectories,
  since: WriteBaseline | undefined,
): Promise<readonly string[] | undefined> {
  if (!since) return undefined;
  const after = BigInt(since.zxid);
  const files = await listServerFiles(host, directories);
  const continuity = new LogContinuity(files, after);
  const changes = new Set<string>();
  const isDone = (logsRead: number) => changes.size > 0 && logsRead >= SAMPLED_LOGS;
  const range = { dataLogDir: directories.dataLogDir, logs: files.logs, after, end: since.end, isDone };
  const isIntact = await walkLogs(host, range, (txn, file, payload) => {
    continuity.add(txn.zxid);
    if (since.isReplicating && isRelayed(parseTxnHeader(payload))) {
      // A relayed transaction shows that purged earlier logs do not matter: had they held a client's write, the relay
      // would have stopped.
      continuity.excuseMissingStart();
      return;
    }
    for (const write of describeWrites(file, txn)) changes.add(write);
  });
  if (changes.size > 0) return [...changes];
  return isIntact && continuity.isComplete() ? [] : undefined;
}

/** Returns the zxid of the last of the clients' writes after the given zxid, or undefined if the logs have none. */
export async function findLastChangeAfter(
  host: Host,
  directories: DataDirectories,
  after: bigint,
): Promise<bigint | undefined> {
  const { logs } = await listServerFiles(host, directories);
  let last: bigint | undefined;
  for (const name of selectLogsToReplay(logs, after).toReversed()) {
    const thisLog = logs.filter((log) => log.name === name);
    await walkLogs(host, { dataLogDir: directories.dataLogDir, logs: thisLog, after }, (txn, file) => {
      if (describeWrites(file, txn).length > 0) last = txn.zxid;
    });
    if (last !== undefined) break;
  }
  return last;
}

export interface LoggedWrite {
  /** In decimal, as the journal stores it. */
  readonly zxid: string;
  /** When the leader logged it, by that leader's clock. */
  readonly timeMs: number;
  /** Whether the relay copied it from the other ensemble, where a client had made it earlier. */
  readonly isReplicated: boolean;
}

/** Returns the last of the clients' writes, or undefined if the newest logs have none. */
export async function findLastWrite(
  host: Host,
  directories: DataDirectories,
): Promise<LoggedWrite | undefined> {
  const { logs } = await listServerFiles(host, directories);
  let last: LoggedWrite | undefined;
  for (const log of logs.slice(-SAMPLED_LOGS).toReversed()) {
    await walkLogs(
      host,
      { dataLogDir: directories.dataLogDir, logs: [log], after: 0n },
      (txn, file, payload) => {
        if (describeWrites(file, txn).length === 0) return;
        const isReplicated = isRelayed(parseTxnHeader(payload));
        last = { zxid: String(txn.zxid), timeMs: Number(txn.time), isReplicated };
      },
    );
    if (last) break;
  }
  return last;
}

/** Tracks whether the transactions that are read from a server's logs are all that it has committed after a baseline. */
class LogContinuity {
  private readonly snapshotZxids: bigint[];
  private lastZxid: bigint;
  private isStartMissing: boolean;
  private hasGap = false;

  constructor(
    { snapshots, logs }: DataFiles,
    private readonly baselineZxid: bigint,
  ) {
    this.snapshotZxids = snapshots.map(({ name }) => parseFileZxid(name));
    this.lastZxid = baselineZxid;
    // If every file is newer than the baseline, autopurge may have deleted the first transactions. Check the names for
    // this, because the zxids in the logs do not reveal a gap before a new epoch.
    const areSnapshotsNewer = snapshots.length > 0 && this.snapshotZxids.every((zxid) => zxid > baselineZxid);
    const areLogsNewer = logs.length > 0 && logs.every(({ name }) => parseFileZxid(name) > baselineZxid + 1n);
    this.isStartMissing = areSnapshotsNewer && areLogsNewer;
  }

  add(zxid: bigint): void {
    if (findProvenGap(this.lastZxid, zxid, { snapshotZxids: this.snapshotZxids })) {
      if (this.lastZxid === this.baselineZxid) this.isStartMissing = true;
      else this.hasGap = true;
    }
    if (zxid > this.lastZxid) this.lastZxid = zxid;
  }

  excuseMissingStart(): void {
    this.isStartMissing = false;
  }

  isComplete(): boolean {
    if (this.isStartMissing || this.hasGap) return false;
    const gapAtEnd = findProvenGap(this.lastZxid, undefined, { snapshotZxids: this.snapshotZxids });
    return !gapAtEnd;
  }
}

/** Names each change of a transaction by its kind and top-level znode. A container is deleted by the leader, not by a client. */
function describeWrites(file: string, txn: Txn): string[] {
  if (txn.type === OpCode.deleteContainer) return [];
  return listTxnChanges(file, txn).map(({ kind, path }) => `${kind} /${path.split("/")[1] ?? ""}`);
}
