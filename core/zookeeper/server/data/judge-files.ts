/**
 * Reads the files on a server's disk and checks them: snapshots from the newest back until one is whole, then every log
 * from there on. Each file is read only once. A caller that wants a copy taps the stream.
 */
import { Refusal } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import { BrokenFile } from "../../protocol/files/broken-file";
import type { LogFacts } from "../../protocol/files/chain-logs";
import type { FileSet, Listing, SnapshotFacts } from "../../protocol/files/choose-set";
import { chooseSet } from "../../protocol/files/choose-set";
import { parseFileName } from "../../protocol/files/file-name";
import type { LogVerdict } from "../../protocol/files/log";
import { judgeLog } from "../../protocol/files/log";
import { judgeSnapshot } from "../../protocol/files/snapshot";
import type { TreeSummary } from "../../protocol/files/tree-summary";
import { Summariser } from "../../protocol/files/tree-summary";
import { unpacked } from "../../protocol/files/unpack";
import { tee } from "./tee";

export interface Folders {
  readonly dataDir: string;
  readonly dataLogDir: string;
}

/** Gets a copy of every file that is checked. Compressed snapshots are unpacked first. `total` is its size, if that is known. */
export type Tap = (
  kind: "snapshot" | "log",
  file: { readonly name: string; readonly total?: number },
  bytes: AsyncIterable<Buffer>,
) => Promise<void>;

export interface JudgedFiles extends Listing {
  /** What the newest whole snapshot holds. */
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
    from = parseFileName(name)?.zxid ?? 0n;
    break;
  }
  const logs: LogFacts[] = [];
  // List again: the server may have started another log while we read a large snapshot.
  const { logs: present } = await listFiles(host, folders);
  for (const name of logsFrom(present, from)) {
    logs.push({ name, verdict: await readLog({ host, folder: folders.dataLogDir, name }, tap) });
  }
  return { where, snapshots, logs, tree };
}

export interface NamedFile {
  readonly name: string;
  readonly bytes: number;
}

/** The files whose names a server would write, oldest first. All other files are ignored. */
export async function listFiles(
  host: Pick<Host, "script">,
  folders: Folders,
): Promise<{ snapshots: NamedFile[]; logs: NamedFile[] }> {
  const list = async (dir: string, kind: "snapshot" | "log"): Promise<NamedFile[]> => {
    const { stdout } = await host.script(
      '[ ! -d "$1/version-2" ] || find -H "$1/version-2" -maxdepth 1 -type f -printf "%s %f\\n"',
      [dir],
    );
    return stdout
      .split("\n")
      .filter(Boolean)
      .map((line) => ({
        bytes: Number(line.slice(0, line.indexOf(" "))),
        name: line.slice(line.indexOf(" ") + 1),
      }))
      .filter(({ name }) => parseFileName(name)?.kind === kind)
      .sort((a, b) => (zxidOf(a.name) < zxidOf(b.name) ? -1 : 1));
  };
  const [snapshots, logs] = await Promise.all([
    list(folders.dataDir, "snapshot"),
    list(folders.dataLogDir, "log"),
  ]);
  return { snapshots, logs };
}

/** The last log that begins at or before `zxid + 1`, and all later ones. A server would replay these. */
export function logsFrom(logs: readonly NamedFile[], zxid: bigint): string[] {
  const before = logs.filter(({ name }) => zxidOf(name) <= zxid + 1n);
  const first = before[before.length - 1];
  return logs.filter((log) => log === first || zxidOf(log.name) > zxid + 1n).map(({ name }) => name);
}

export type Usable =
  | { readonly kind: "usable"; readonly lastZxid: bigint; readonly set: FileSet }
  | { readonly kind: "unusable"; readonly why: string };

/**
 * Checks whether a server's files make a whole tree. The server may be running.
 * @param listed the files that were found there
 */
export async function judgeFiles(
  host: Host,
  folders: Folders,
  listed: { readonly snapshots: readonly NamedFile[]; readonly logs: readonly NamedFile[] } | undefined,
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
  /** dataDir or dataLogDir. */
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
  const source = await host.readStream(`${folder}/version-2/${name}`);
  try {
    const plain = unpacked(name, source as AsyncIterable<Buffer>);
    await tee(plain, tap ? [judge, (content) => tap("snapshot", { name, total }, content)] : [judge]);
  } catch (error) {
    // A compressed file that is damaged breaks the stream for every reader.
    if (!(error instanceof BrokenFile)) throw error;
    facts = { name, whole: false, broken: error };
  }
  if (!facts) throw new Error(`${name} was not judged`);
  return { facts, summary: summary.result() };
}

async function readLog({ host, folder, name }: ServerFile, tap: Tap | undefined): Promise<LogVerdict> {
  let verdict: LogVerdict | undefined;
  const judge = async (content: AsyncIterable<Buffer>) => {
    verdict = await judgeLog(name, content);
  };
  const path = `${folder}/version-2/${name}`;
  const source = await host.readStream(path, { withoutPadding: true });
  await tee(source, tap ? [judge, (content) => tap("log", { name }, content)] : [judge]);
  if (!verdict) throw new Error(`${name} was not judged`);
  return verdict;
}

/** @throws Refusal that says why the files are not a usable set */
export function requireSet(listing: Listing): FileSet {
  const chosen = chooseSet(listing, undefined);
  if (chosen.ok) return chosen.set;
  throw new Refusal(chosen.problems);
}

function zxidOf(name: string): bigint {
  return parseFileName(name)?.zxid ?? -1n;
}
