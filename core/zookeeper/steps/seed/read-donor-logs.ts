/**
 * Reads the transactions that follow one snapshot of the donor, the server whose files a move copies. `merge-files.ts`
 * then applies them to that snapshot.
 */
import { Refusal } from "../../../engine/errors";
import { chooseFileSet } from "../../protocol/files/choose-file-set";
import { drainGenerator } from "../../protocol/files/drain";
import { parseFileZxid } from "../../protocol/files/file-name";
import { LogChanges } from "../../protocol/files/log-changes";
import { readSessionIds } from "../../protocol/files/snapshot";
import { listServerFiles, selectLogsToReplay, type NamedFile } from "../../server/data/data-directory";
import { seekLog } from "../../server/data/seek-log";
import { streamLogs } from "../../server/data/walk-logs";
import {
  applySnapshotTxn,
  awaitLogsReachReportedZxid,
  readChildCounter,
  streamSnapshot,
} from "../../server/donor-files";
import type { Server } from "../../server/ensemble";
import { requireEpochsComplete } from "../../server/epoch-ends";

export interface MergeOptions {
  /** Whether the donor has an empty tree and no snapshot, so that its logs may begin in any epoch. @default false */
  readonly isEmptyTree?: boolean;
  /** How much memory the changed znodes may take before they are moved to a temporary file. @default 32 MiB */
  readonly maxMemoryBytes?: number;
}

/** Broken logs are read again, because the end of a log that is being written can look damaged for a moment. */
const MAX_LOG_READS = 3;

/** The logs after a snapshot have a gap or are damaged. */
export class BrokenLogsRefusal extends Refusal {}

/**
 * Reads the logs after the snapshot. They must reach the zxid that the donor reports now that the snapshot is complete,
 * because the snapshot may reflect any transaction up to that zxid.
 *
 * @param snapshot undefined if the logs begin with the empty tree
 * @returns the `changes` that the logs make to the snapshot, the position of the `last` record, and notes on the files
 */
export async function readLogChanges(donor: Server, snapshot: NamedFile | undefined, options: MergeOptions) {
  const [reportedZxid, childCounter] = await Promise.all([
    awaitLogsReachReportedZxid(donor),
    readChildCounter(donor),
  ]);
  const ignoreProgress = () => {};
  const sessions =
    snapshot && (await readSessionIds(snapshot.name, streamSnapshot(donor, snapshot, ignoreProgress)));
  const base = { snapshot, reportedZxid, childCounter, sessions };
  for (let attempt = 1; ; attempt++) {
    try {
      // To save time, the first attempt searches the log for the snapshot's zxid. Data inside a znode can look like a
      // record and mislead that search, so later attempts read from the beginning.
      return await readLogsOnce(donor, base, { ...options, seeks: attempt === 1 });
    } catch (error) {
      if (!(error instanceof BrokenLogsRefusal) || attempt === MAX_LOG_READS) throw error;
    }
  }
}

/** What is known about the donor before its logs are read. */
interface LogBase {
  /** Undefined if the logs begin with the empty tree. */
  readonly snapshot: NamedFile | undefined;
  /** The ids of the sessions in that snapshot. */
  readonly sessions: Iterable<bigint> | undefined;
  /** The zxid that the logs must reach. Undefined if the donor does not serve. */
  readonly reportedZxid: bigint | undefined;
  readonly childCounter: Awaited<ReturnType<typeof readChildCounter>>;
}

/** @param options.seeks whether to search the first log for the snapshot's zxid, rather than read it from its beginning */
async function readLogsOnce(
  donor: Server,
  { snapshot, sessions, reportedZxid, childCounter }: LogBase,
  { seeks, ...options }: MergeOptions & { readonly seeks: boolean },
) {
  const { host, ensemble } = donor;
  const { dataLogDir } = ensemble;
  const snapshotZxid = snapshot ? parseFileZxid(snapshot.name) : 0n;
  const files = await listServerFiles(host, ensemble);
  const namesToReplay = selectLogsToReplay(files.logs, snapshotZxid);
  const firstLog = files.logs.find(({ name }) => name === namesToReplay[0]);
  const start = seeks ? await seekInFirstLog(donor, firstLog, snapshotZxid) : undefined;
  const changes = new LogChanges(snapshotZxid, {
    ...options,
    childCounter,
    snapshotSessions: new Set(sessions),
  });
  try {
    if (snapshot) await applySnapshotTxn(donor, snapshot, changes);
    const scannedLogs = await drainGenerator(
      streamLogs(host, { dataLogDir, names: namesToReplay, start }, (payload, file) =>
        changes.add(file, payload),
      ),
    );
    const listing = {
      where: `${host.name}:${ensemble.dataDir}`,
      // The snapshot is validated later, as it is merged.
      snapshots: snapshot ? [{ name: snapshot.name, whole: true as const, maxZxid: snapshotZxid }] : [],
      isEmptyTree: options.isEmptyTree,
      listedSnapshotNames: files.snapshots.map(({ name }) => name),
      logs: scannedLogs,
    };
    const choice = chooseFileSet(listing, reportedZxid);
    if (!choice.ok) throw new BrokenLogsRefusal(choice.problems);
    await requireEpochsComplete(donor, choice.set.epochEnds);
    const lastLog = scannedLogs.find(({ name }) => name === choice.set.logs.at(-1)?.name);
    const offset = lastLog?.verdict.lastOffset;
    // The position of the last record that was read, if the logs have any.
    const last = lastLog && offset !== undefined ? { log: lastLog.name, offset } : undefined;
    return { changes, last, notes: choice.set.notes };
  } catch (error) {
    changes.close();
    throw error;
  }
}

/**
 * The first log usually begins before the snapshot's zxid, with transactions that the snapshot already has.
 * @returns the position from which to read it, or undefined to read all of it
 */
async function seekInFirstLog(
  { host, ensemble: { dataLogDir } }: Server,
  log: NamedFile | undefined,
  snapshotZxid: bigint,
) {
  if (!log || parseFileZxid(log.name) >= snapshotZxid) return undefined;
  return seekLog(host, { ...log, dataLogDir }, snapshotZxid);
}
