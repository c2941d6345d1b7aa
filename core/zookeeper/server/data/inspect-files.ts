/**
 * Decides whether a server's whole tree can be rebuilt from the files on its disk. The server may be running.
 *
 * That takes a _whole_ snapshot, which is one that is neither truncated nor damaged, and logs that continue it without a gap. Logs
 * alone will do if they begin with the very first transaction. This file reads and validates the snapshots and logs, and
 * `chooseFileSet` applies that rule to the results.
 */
import type { Host } from "../../../host/contract";
import { BrokenFileError } from "../../protocol/files/broken-file";
import type { LogFacts } from "../../protocol/files/chain-logs";
import { chooseFileSet, type FileSet, type SnapshotFacts } from "../../protocol/files/choose-file-set";
import { drainGenerator } from "../../protocol/files/drain";
import { parseFileZxid } from "../../protocol/files/file-name";
import { summarizeSnapshot } from "../../protocol/files/rewrite-snapshot";
import type { SnapshotVisitor } from "../../protocol/files/snapshot";
import { decompressSnapshot } from "../../protocol/files/unpack";
import {
  getDataFilePath,
  listServerFiles,
  selectLogsToReplay,
  type DataDirectories,
  type DataFiles,
} from "./data-directory";
import { streamLogs } from "./walk-logs";

export type FileUsability =
  | { readonly kind: "usable"; readonly lastZxid: bigint; readonly set: FileSet }
  | { readonly kind: "unusable"; readonly why: string };

type Observer = Pick<SnapshotVisitor, "onNode">;
type ObserverFactory = (snapshotName: string) => Observer | undefined;

/**
 * @param earlierListing what an earlier observation has found on the server, or undefined if it has listed nothing. This only serves
 *   to skip a server without files. The files of any other server are listed anew.
 * @param createObserver is called for each snapshot that is read. If the files are usable, the last of these is the whole snapshot
 */
export async function checkFilesUsable(
  { host, ensemble: directories }: { readonly host: Host; readonly ensemble: DataDirectories },
  earlierListing: DataFiles | undefined,
  createObserver?: ObserverFactory,
): Promise<FileUsability> {
  if (!hasAnyFile(earlierListing)) return { kind: "unusable", why: "no snapshot and no log" };

  const snapshots = await validateSnapshotsUntilWhole(host, directories, createObserver);
  const logs = await validateLogsAfter(
    host,
    directories,
    snapshots.find(({ whole }) => whole),
  );
  const where = `${host.name}:${directories.dataDir}`;

  // The server is not asked how far it has got, so the logs need not reach any particular zxid.
  const requiredZxid = undefined;
  const choice = chooseFileSet({ where, snapshots, logs }, requiredZxid);
  if (choice.ok) return { kind: "usable", lastZxid: choice.set.lastZxid, set: choice.set };
  const reasons = choice.problems.map((problem) => `${problem.where}: ${problem.found}`);
  return { kind: "unusable", why: reasons.join("; ") };
}

function hasAnyFile(listing: DataFiles | undefined): boolean {
  return listing !== undefined && listing.snapshots.length + listing.logs.length > 0;
}

/** Reads the snapshots from the newest backwards, and stops after the first that is whole. */
async function validateSnapshotsUntilWhole(
  host: Host,
  directories: DataDirectories,
  createObserver: ObserverFactory | undefined,
): Promise<SnapshotFacts[]> {
  const { snapshots } = await listServerFiles(host, directories);
  const results: SnapshotFacts[] = [];
  for (const { name } of snapshots.toReversed()) {
    const source = (await host.readStream(
      getDataFilePath(directories.dataDir, name),
    )) as AsyncIterable<Buffer>;
    const result = await validateSnapshot(name, source, createObserver?.(name));
    results.push(result);
    if (result.whole) break;
  }
  return results;
}

async function validateSnapshot(
  name: string,
  source: AsyncIterable<Buffer>,
  observer: Observer | undefined,
): Promise<SnapshotFacts> {
  try {
    const { summary } = await summarizeSnapshot(name, decompressSnapshot(name, source), observer);
    return { name, whole: true, maxZxid: summary.maxZxid };
  } catch (error) {
    if (!(error instanceof BrokenFileError)) throw error;
    return { name, whole: false, broken: error };
  }
}

const BEFORE_EVERY_ZXID = -1n;

/** Reads the logs that follow the snapshot, or all logs if there is no snapshot. */
async function validateLogsAfter(
  host: Host,
  directories: DataDirectories,
  snapshot: SnapshotFacts | undefined,
): Promise<LogFacts[]> {
  // The files are listed again, because the server may have started a new log while a large snapshot was being read.
  const { logs } = await listServerFiles(host, directories);
  const names = selectLogsToReplay(logs, snapshot ? parseFileZxid(snapshot.name) : BEFORE_EVERY_ZXID);
  const fromBeginning = { dataLogDir: directories.dataLogDir, names, start: undefined };
  // Only the verdict on each log is needed, and not its records.
  const ignoreRecord = () => {};
  return drainGenerator(streamLogs(host, fromBeginning, ignoreRecord));
}
