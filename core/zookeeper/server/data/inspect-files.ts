/**
 * Validates the files on a server's disk: the snapshots from the newest backwards until one is complete, and then every
 * later log. Each file is read only once, so a caller that wants a copy taps the stream.
 */
import { Refusal } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import { BrokenFileError } from "../../protocol/files/broken-file";
import type { LogFacts } from "../../protocol/files/chain-logs";
import {
  chooseFileSet,
  type DataFileListing,
  type FileSet,
  type SnapshotFacts,
} from "../../protocol/files/choose-file-set";
import { parseFileZxid } from "../../protocol/files/file-name";
import { validateLog, type LogVerdict } from "../../protocol/files/log";
import { validateSnapshot } from "../../protocol/files/snapshot";
import { TreeSummarizer, type TreeSummary } from "../../protocol/files/tree-summary";
import { decompressSnapshot } from "../../protocol/files/unpack";
import {
  getDataFilePath,
  listServerFiles,
  selectLogsToReplay,
  type DataDirectories,
  type DataFiles,
} from "./data-directory";
import { tee } from "./tee";

/**
 * Receives the content of every file that is validated, with snapshots decompressed. `total` is the file's size in
 * bytes, if known.
 */
export type FileTap = (
  kind: "snapshot" | "log",
  file: { readonly name: string; readonly total?: number },
  bytes: AsyncIterable<Buffer>,
) => Promise<void>;

export interface InspectedFiles extends DataFileListing {
  /** Summary of the newest complete snapshot. */
  readonly tree: TreeSummary | undefined;
}

export async function inspectDataFiles(
  host: Host,
  directories: DataDirectories,
  tap?: FileTap,
): Promise<InspectedFiles> {
  const where = `${host.name}:${directories.dataDir}`;
  const snapshots: SnapshotFacts[] = [];
  const named = await listServerFiles(host, directories);
  let from = 0n;
  let tree: TreeSummary | undefined;
  for (const { name, bytes: total } of [...named.snapshots].reverse()) {
    const { facts, summary } = await validateRemoteSnapshot(
      { host, folder: directories.dataDir, name, total },
      tap,
    );
    snapshots.push(facts);
    if (!facts.whole) continue;
    tree = summary;
    from = parseFileZxid(name);
    break;
  }
  const logs: LogFacts[] = [];
  // The logs are listed again, because the server may have started a new log while a large snapshot was being read.
  const { logs: present } = await listServerFiles(host, directories);
  for (const name of selectLogsToReplay(present, from)) {
    logs.push({
      name,
      verdict: await validateRemoteLog({ host, folder: directories.dataLogDir, name }, tap),
    });
  }
  return { where, snapshots, logs, tree };
}

export type FileUsability =
  | { readonly kind: "usable"; readonly lastZxid: bigint; readonly set: FileSet }
  | { readonly kind: "unusable"; readonly why: string };

/**
 * Checks whether a complete tree can be rebuilt from a server's files. The server may be running.
 * @param listed the files that an earlier observation found on the server
 */
export async function checkFilesUsable(
  host: Host,
  directories: DataDirectories,
  listed: DataFiles | undefined,
): Promise<FileUsability> {
  if (!listed || (listed.snapshots.length === 0 && listed.logs.length === 0))
    return { kind: "unusable", why: "no snapshot and no log" };
  const chosen = chooseFileSet(await inspectDataFiles(host, directories), undefined);
  if (chosen.ok) return { kind: "usable", lastZxid: chosen.set.lastZxid, set: chosen.set };
  return {
    kind: "unusable",
    why: chosen.problems.map(({ where, found }) => `${where}: ${found}`).join("; "),
  };
}

interface ServerFile {
  readonly host: Host;
  /** The `dataDir` or `dataLogDir` that holds the file. */
  readonly folder: string;
  readonly name: string;
  readonly total?: number;
}

async function validateRemoteSnapshot(
  { host, folder, name, total }: ServerFile,
  tap: FileTap | undefined,
): Promise<{ facts: SnapshotFacts; summary: TreeSummary }> {
  const summary = new TreeSummarizer();
  let facts: SnapshotFacts | undefined;
  const validateSnapshotStream = async (content: AsyncIterable<Buffer>) => {
    const verdict = await validateSnapshot(name, content, summary);
    facts = verdict.complete
      ? { name, whole: true, maxZxid: summary.result().maxZxid, treeBytes: verdict.seal.treeBytes }
      : { name, whole: false, broken: verdict.broken };
  };
  const source = await host.readStream(getDataFilePath(folder, name));
  try {
    const plain = decompressSnapshot(name, source as AsyncIterable<Buffer>);
    await tee(
      plain,
      tap
        ? [validateSnapshotStream, (content) => tap("snapshot", { name, total }, content)]
        : [validateSnapshotStream],
    );
  } catch (error) {
    // Damage in a compressed file is thrown instead of being reported in the verdict, so record it here.
    if (!(error instanceof BrokenFileError)) throw error;
    facts = { name, whole: false, broken: error };
  }
  if (!facts) throw new Error(`${name} was not validated`);
  return { facts, summary: summary.result() };
}

async function validateRemoteLog(
  { host, folder, name }: ServerFile,
  tap: FileTap | undefined,
): Promise<LogVerdict> {
  let verdict: LogVerdict | undefined;
  const validateLogStream = async (content: AsyncIterable<Buffer>) => {
    verdict = await validateLog(name, content);
  };
  const path = getDataFilePath(folder, name);
  const source = await host.readStream(path, { withoutPadding: true });
  await tee(
    source,
    tap ? [validateLogStream, (content) => tap("log", { name }, content)] : [validateLogStream],
  );
  if (!verdict) throw new Error(`${name} was not validated`);
  return verdict;
}

/** @throws Refusal if the files are not a usable set */
export function requireUsableFileSet(listing: DataFileListing): FileSet {
  const chosen = chooseFileSet(listing, undefined);
  if (chosen.ok) return chosen.set;
  throw new Refusal(chosen.problems);
}
