/**
 * Reads the transactions that follow one snapshot of the donor, the server whose files a move copies, and proves that none
 * is missing. The result is the changes that they make to the snapshot, which `merge-files.ts` then applies.
 */
import { Refusal } from "../../../engine/errors";
import type { LogFacts } from "../../protocol/files/chain-logs";
import type { ChildCounter } from "../../protocol/files/child-counter";
import { chooseFileSet, type FileSet, type SnapshotFacts } from "../../protocol/files/choose-file-set";
import { drainGenerator } from "../../protocol/files/drain";
import { parseFileZxid } from "../../protocol/files/file-name";
import { LogChanges } from "../../protocol/files/log-changes";
import { readSessionIds } from "../../protocol/files/snapshot";
import { listServerFiles, selectLogsToReplay, type NamedFile } from "../../server/data/data-directory";
import { seekLog } from "../../server/data/seek-log";
import { streamLogs, type LogPosition } from "../../server/data/walk-logs";
import {
  applySnapshotTxn,
  awaitLogsReachReportedZxid,
  readChildCounter,
  streamSnapshot,
} from "../../server/donor-files";
import type { Server } from "../../server/ensemble";
import { requireEpochsComplete } from "../../server/epoch-ends";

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
interface Reading {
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

/** Broken logs are read again, because the end of a log that is being written can look damaged for a moment. */
const MAX_LOG_READS = 3;

/**
 * Reads the logs after the base. A snapshot is written while transactions go on, and may reflect any of them until it is
 * complete. The logs must therefore reach the zxid that the donor reports now.
 */
export async function readLogChanges(
  donor: Server,
  base: BaseSnapshot,
  options: MergeOptions,
): Promise<ReadLogs> {
  const [reportedZxid, childCounter] = await Promise.all([
    awaitLogsReachReportedZxid(donor),
    readChildCounter(donor),
  ]);
  const sessions = await readBaseSessions(donor, base);
  const baseZxid = base === NO_SNAPSHOT ? 0n : parseFileZxid(base.name);
  const reading = { donor, base, baseZxid, sessions, reportedZxid, childCounter, options };
  for (let attempt = 1; ; attempt++) {
    try {
      // To save time, the first attempt searches the first log for the base's zxid. Data inside a znode can look like a
      // record and mislead that search, so later attempts read the whole log.
      return await readLogsOnce(reading, { seeks: attempt === 1 });
    } catch (error) {
      if (!(error instanceof BrokenLogsRefusal) || attempt === MAX_LOG_READS) throw error;
    }
  }
}

async function readBaseSessions(donor: Server, base: BaseSnapshot): Promise<Iterable<bigint>> {
  if (base === NO_SNAPSHOT) return [];
  const ignoreProgress = () => {};
  return readSessionIds(base.name, streamSnapshot(donor, base, ignoreProgress));
}

async function readLogsOnce(reading: Reading, { seeks }: { readonly seeks: boolean }): Promise<ReadLogs> {
  const { donor, baseZxid, sessions, childCounter, options } = reading;
  const files = await listServerFiles(donor.host, donor.ensemble);
  const names = selectLogsToReplay(files.logs, baseZxid);
  const firstLog = files.logs.find(({ name }) => name === names[0]);
  const start = seeks ? await seekPastBase(reading, firstLog) : undefined;

  const changes = new LogChanges(baseZxid, { ...options, childCounter, snapshotSessions: new Set(sessions) });
  try {
    const scannedLogs = await scanLogsInto(changes, reading, { names, start });
    const fileSet = requireUnbrokenLogs(reading, scannedLogs, files.snapshots);
    // A log that is missing at the end of an epoch leaves no gap in the zxids, so the other voters are asked about those.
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
  { donor: { host, ensemble }, baseZxid }: Reading,
  firstLog: NamedFile | undefined,
): Promise<LogPosition | undefined> {
  if (!firstLog || parseFileZxid(firstLog.name) >= baseZxid) return undefined;
  return seekLog(host, { ...firstLog, dataLogDir: ensemble.dataLogDir }, baseZxid);
}

/** Adds the transactions in the logs to `changes`. @returns what was found in each log, including any damage */
async function scanLogsInto(
  changes: LogChanges,
  { donor, base }: Reading,
  { names, start }: { readonly names: readonly string[]; readonly start: LogPosition | undefined },
): Promise<LogFacts[]> {
  // The transaction whose zxid names the snapshot is added first. If it is a multi, the snapshot of a 3.4 server may hold
  // only a part of it (ZOOKEEPER-3127).
  if (base !== NO_SNAPSHOT) await applySnapshotTxn(donor, base, changes);
  const logFiles = { dataLogDir: donor.ensemble.dataLogDir, names, start };
  return drainGenerator(streamLogs(donor.host, logFiles, (payload, file) => changes.add(file, payload)));
}

/**
 * `chooseFileSet` picks a snapshot and validates the logs after it. It is offered only the base here, so it just validates.
 * @throws BrokenLogsRefusal unless the logs lead from the base to the reported zxid without a gap
 */
function requireUnbrokenLogs(
  { donor, base, baseZxid, reportedZxid, options }: Reading,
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

function findLastRecord(fileSet: FileSet, scannedLogs: readonly LogFacts[]): RecordPosition | undefined {
  const lastLogName = fileSet.logs.at(-1)?.name;
  const lastLog = scannedLogs.find(({ name }) => name === lastLogName);
  if (lastLog?.verdict.lastOffset === undefined) return undefined;
  return { log: lastLog.name, offset: lastLog.verdict.lastOffset };
}
