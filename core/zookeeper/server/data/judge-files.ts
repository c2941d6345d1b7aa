/**
 * Validates the files on a server's disk: the snapshots from the newest backwards until one is complete, and then every
 * later log. Each file is read only once, so a caller that wants a copy taps the stream.
 */
import { Refusal } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import { BrokenFile } from "../../protocol/files/broken-file";
import type { LogFacts } from "../../protocol/files/chain-logs";
import type { FileSet, Listing, SnapshotFacts } from "../../protocol/files/choose-set";
import { chooseSet } from "../../protocol/files/choose-set";
import { zxidOf } from "../../protocol/files/file-name";
import type { LogVerdict } from "../../protocol/files/log";
import { judgeLog } from "../../protocol/files/log";
import { judgeSnapshot } from "../../protocol/files/snapshot";
import type { TreeSummary } from "../../protocol/files/tree-summary";
import { Summariser } from "../../protocol/files/tree-summary";
import { unpacked } from "../../protocol/files/unpack";
import { tee } from "./tee";
import { dataFilePath, listFiles, logsFrom, type DataFiles, type Folders } from "./data-directory";

/**
 * Receives the content of every file that is validated, with snapshots decompressed. `total` is the file's size in
 * bytes, if known.
 */
export type Tap = (
  kind: "snapshot" | "log",
  file: { readonly name: string; readonly total?: number },
  bytes: AsyncIterable<Buffer>,
) => Promise<void>;

export interface JudgedFiles extends Listing {
  /** Summary of the newest complete snapshot. */
  readonly tree: TreeSummary | undefined;
}

export async function judgeServer(host: Host, folders: Folders, tap?: Tap): Promise<JudgedFiles> {
  const where = `${host.name}:${folders.dataDir}`;
  const snapshots: SnapshotFacts[] = [];
  const named = await listFiles(host, folders);
  let from = 0n;
  let tree: TreeSummary | undefined;
  for (const { name, bytes: total } of [...named.snapshots].reverse()) {
    const { facts, summary } = await readSnapshotFacts({ host, folder: folders.dataDir, name, total }, tap);
    snapshots.push(facts);
    if (!facts.whole) continue;
    tree = summary;
    from = zxidOf(name);
    break;
  }
  const logs: LogFacts[] = [];
  // The logs are listed again, because the server may have started a new log while a large snapshot was being read.
  const { logs: present } = await listFiles(host, folders);
  for (const name of logsFrom(present, from)) {
    logs.push({ name, verdict: await readLog({ host, folder: folders.dataLogDir, name }, tap) });
  }
  return { where, snapshots, logs, tree };
}

export type Usable =
  | { readonly kind: "usable"; readonly lastZxid: bigint; readonly set: FileSet }
  | { readonly kind: "unusable"; readonly why: string };

/**
 * Checks whether a complete tree can be rebuilt from a server's files. The server may be running.
 * @param listed the files that an earlier observation found on the server
 */
export async function judgeFiles(
  host: Host,
  folders: Folders,
  listed: DataFiles | undefined,
): Promise<Usable> {
  if (!listed || (listed.snapshots.length === 0 && listed.logs.length === 0))
    return { kind: "unusable", why: "no snapshot and no log" };
  const chosen = chooseSet(await judgeServer(host, folders), undefined);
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

async function readSnapshotFacts(
  { host, folder, name, total }: ServerFile,
  tap: Tap | undefined,
): Promise<{ facts: SnapshotFacts; summary: TreeSummary }> {
  const summary = new Summariser();
  let facts: SnapshotFacts | undefined;
  const judge = async (content: AsyncIterable<Buffer>) => {
    const verdict = await judgeSnapshot(name, content, summary);
    facts = verdict.complete
      ? { name, whole: true, maxZxid: summary.result().maxZxid, treeBytes: verdict.seal.treeBytes }
      : { name, whole: false, broken: verdict.broken };
  };
  const source = await host.readStream(dataFilePath(folder, name));
  try {
    const plain = unpacked(name, source as AsyncIterable<Buffer>);
    await tee(plain, tap ? [judge, (content) => tap("snapshot", { name, total }, content)] : [judge]);
  } catch (error) {
    // A damaged compressed file fails the stream for every reader.
    if (!(error instanceof BrokenFile)) throw error;
    facts = { name, whole: false, broken: error };
  }
  if (!facts) throw new Error(`${name} was not validated`);
  return { facts, summary: summary.result() };
}

async function readLog({ host, folder, name }: ServerFile, tap: Tap | undefined): Promise<LogVerdict> {
  let verdict: LogVerdict | undefined;
  const judge = async (content: AsyncIterable<Buffer>) => {
    verdict = await judgeLog(name, content);
  };
  const path = dataFilePath(folder, name);
  const source = await host.readStream(path, { withoutPadding: true });
  await tee(source, tap ? [judge, (content) => tap("log", { name }, content)] : [judge]);
  if (!verdict) throw new Error(`${name} was not validated`);
  return verdict;
}

/** @throws Refusal if the files are not a usable set */
export function requireSet(listing: Listing): FileSet {
  const chosen = chooseSet(listing, undefined);
  if (chosen.ok) return chosen.set;
  throw new Refusal(chosen.problems);
}
