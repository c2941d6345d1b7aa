/**
 * Reads the transactions that follow one snapshot of the donor, the server whose files a move copies, and proves that none
 * is missing. The result is the changes that they make to the snapshot, which `merge-files.ts` then applies. That
 * snapshot is called the _base_.
 *
 * 1. Wait until the logs reach the zxid that the donor reports now. A snapshot is written while transactions go on, and
 *    may reflect any transaction up to that zxid.
 * 2. Seek to the base's zxid in the first log, to save time.
 * 3. Scan the logs, and collect the changes.
 * 4. Check that the zxids lead from the base to the reported zxid without a gap.
 * 5. Check the end of each epoch with the other voters, because a log that is missing there leaves no gap in the zxids.
 */
import { gatherInOrder, Refusal } from "../../../engine/errors";
import type { LogFacts } from "../../protocol/files/chain-logs";
import type { ChildCounter } from "../../protocol/files/child-counter";
import { chooseFileSet, type FileSet, type SnapshotFacts } from "../../protocol/files/choose-file-set";
import { drainGenerator } from "../../protocol/files/drain";
import { parseFileZxid } from "../../protocol/files/file-name";
import { LogChanges } from "../../protocol/files/log-changes";
import { readSessionIds } from "../../protocol/files/snapshot";
import { readChildCounter } from "../../server/child-counter";
import { listServerFiles, selectLogsToReplay, type NamedFile } from "../../server/data/data-directory";
import { seekLog } from "../../server/data/seek-log";
import { streamLogs, type LogPosition } from "../../server/data/walk-logs";
import type { Server } from "../../server/ensemble";
import { requireEpochsComplete } from "../../server/epoch-ends";
import { applySnapshotTxn, awaitLogsReachReportedZxid } from "../../server/server-logs";
import { streamSnapshot } from "../../server/server-snapshots";

/** The logs are applied to an empty tree. A young 3.4 server has no snapshot, and its logs hold its whole history. */
export const NO_SNAPSHOT = "no snapshot";

/** What the logs are applied to. */
export type BaseSnapshot = NamedFile | typeof NO_SNAPSHOT;

export interface MergeOptions {
  /** Whether the donor was seen to have an empty tree. Logs without a snapshot may then begin in any epoch. @default false */
  readonly isEmptyTree?: boolean;
  /** How much memory the changed znodes may take before they are moved to a temporary file. @default 32 MiB */
  readonly maxMemoryBytes?: number;
}

export interface RecordPosition {
  readonly log: string;
  readonly offset: number;
}

interface ReadLogs {
  /** What the logs change in the base. The caller must `close` this, because it may hold a temporary file. */
  readonly changes: LogChanges;
  /** The last record that was read. Undefined if the logs have none. */
  readonly last: RecordPosition | undefined;
  /** Remarks on the files, for the operator. */
  readonly notes: readonly string[];
}

/** What is known before the logs are read, and stays the same in every attempt. */
interface LogSource {
  readonly donor: Server;
  readonly base: BaseSnapshot;
  readonly baseZxid: bigint;
  /** The ids of the sessions that are open in the base. */
  readonly sessions: Iterable<bigint>;
  /** The zxid that the logs must reach. Undefined if the donor does not serve. */
  readonly reportedZxid: bigint | undefined;
  /** How the donor's release treats a `cversion` that overflows, which the merge must imitate. Undefined if unknown. */
  readonly childCounter: ChildCounter | undefined;
  readonly options: MergeOptions;
}

/** The logs after a snapshot have a gap or are damaged. */
export class BrokenLogsRefusal extends Refusal {}

const MAX_LOG_READS = 3;

/** @throws BrokenLogsRefusal if the logs look broken in every attempt */
export async function readLogChanges(
  donor: Server,
  base: BaseSnapshot,
  options: MergeOptions,
): Promise<ReadLogs> {
  // 1. Wait for the logs.
  const [reportedZxid, childCounter, sessions] = await Promise.all([
    awaitLogsReachReportedZxid(donor),
    readChildCounter(donor),
    readBaseSessions(donor, base),
  ]);
  const baseZxid = base === NO_SNAPSHOT ? 0n : parseFileZxid(base.name);
  return readLogsWithRetries({ donor, base, baseZxid, sessions, reportedZxid, childCounter, options });
}

/**
 * Intact logs can look broken for two reasons, so steps 2 to 5 are repeated:
 * - The end of a log that is being written can look damaged for a moment.
 * - Data inside a znode can look like a record, and mislead the seek. So only the first attempt seeks.
 */
async function readLogsWithRetries(source: LogSource): Promise<ReadLogs> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await readLogsOnce(source, { seeks: attempt === 1 });
    } catch (error) {
      const mayRetry = error instanceof BrokenLogsRefusal && attempt < MAX_LOG_READS;
      if (!mayRetry) throw error;
    }
  }
}

async function readBaseSessions(donor: Server, base: BaseSnapshot): Promise<Iterable<bigint>> {
  if (base === NO_SNAPSHOT) return [];
  return readSessionIds(base.name, streamSnapshot(donor, base));
}

async function readLogsOnce(source: LogSource, { seeks }: { readonly seeks: boolean }): Promise<ReadLogs> {
  const { donor, base, baseZxid, sessions, childCounter, options } = source;
  const files = await listServerFiles(donor.host, donor.ensemble);
  const namesToReplay = selectLogsToReplay(files.logs, baseZxid);
  const firstLog = files.logs.find(({ name }) => name === namesToReplay[0]);

  const changes = new LogChanges(baseZxid, { ...options, childCounter, snapshotSessions: new Set(sessions) });
  try {
    // 2. Seek. The scan adds only the transactions after the base's zxid. The transaction with exactly that zxid is read
    // separately, because if it is a multi, the snapshot of a 3.4 server may hold only a part of it (ZOOKEEPER-3127).
    const [start] = await gatherInOrder([
      seeks ? seekPastBase(source, firstLog) : undefined,
      base === NO_SNAPSHOT ? undefined : applySnapshotTxn(donor, base, changes),
    ]);
    // 3. Scan.
    const scannedLogs = await scanLogsInto(changes, source, { names: namesToReplay, start });
    // 4. Check for gaps.
    const fileSet = requireUnbrokenLogs(source, scannedLogs, files.snapshots);
    // 5. Check the ends of the epochs.
    await requireEpochsComplete(donor, fileSet.epochEnds);
    return { changes, last: findLastRecord(fileSet, scannedLogs), notes: fileSet.notes };
  } catch (error) {
    changes.close();
    throw error;
  }
}

/**
 * The first log usually begins with transactions that the base already has.
 * @returns the position from which to read that log, or undefined to read all of it
 */
async function seekPastBase(
  { donor: { host, ensemble }, baseZxid }: LogSource,
  firstLog: NamedFile | undefined,
): Promise<LogPosition | undefined> {
  if (!firstLog || parseFileZxid(firstLog.name) >= baseZxid) return undefined;
  return seekLog(host, { ...firstLog, dataLogDir: ensemble.dataLogDir }, baseZxid);
}

/** Adds the transactions in the logs to `changes`. @returns what was found in each log, including any damage */
function scanLogsInto(
  changes: LogChanges,
  { donor }: LogSource,
  { names, start }: { readonly names: readonly string[]; readonly start: LogPosition | undefined },
): Promise<LogFacts[]> {
  const logFiles = { dataLogDir: donor.ensemble.dataLogDir, names, start };
  return drainGenerator(streamLogs(donor.host, logFiles, (payload, file) => changes.add(file, payload)));
}

/**
 * `chooseFileSet` picks a snapshot and validates the logs after it. It is offered only the base here, so it just validates.
 * @param allSnapshots every snapshot in the directory, including any that are newer than the base and could not be used
 * @returns the logs that form the chain, in order, and the zxids at which epochs end
 * @throws BrokenLogsRefusal unless the logs lead from the base to the reported zxid without a gap
 */
function requireUnbrokenLogs(
  { donor, base, baseZxid, reportedZxid, options }: LogSource,
  logs: readonly LogFacts[],
  allSnapshots: readonly NamedFile[],
): FileSet {
  // The base counts as intact for now, because it is validated later, while it is merged.
  const snapshots: SnapshotFacts[] =
    base === NO_SNAPSHOT ? [] : [{ name: base.name, whole: true, maxZxid: baseZxid }];
  const listing = {
    where: `${donor.host.name}:${donor.ensemble.dataDir}`,
    snapshots,
    isEmptyTree: options.isEmptyTree,
    listedSnapshotNames: allSnapshots.map(({ name }) => name),
    logs,
  };
  const choice = chooseFileSet(listing, reportedZxid);
  if (!choice.ok) throw new BrokenLogsRefusal(choice.problems);
  return choice.set;
}

/** The file set tells which log ends the chain. The scan's result for that log (`verdict`) has the offset of its last record. */
function findLastRecord(fileSet: FileSet, scannedLogs: readonly LogFacts[]): RecordPosition | undefined {
  const lastLogName = fileSet.logs.at(-1)?.name;
  const lastLog = scannedLogs.find(({ name }) => name === lastLogName);
  if (lastLog?.verdict.lastOffset === undefined) return undefined;
  return { log: lastLog.name, offset: lastLog.verdict.lastOffset };
}
