/**
 * The layout of a server's `dataDir` and `dataLogDir`: builds every path in `version-2`, and lists the files there.
 *
 * `data-directory.sh` is the counterpart for scripts. The names themselves are defined and parsed in
 * `protocol/files/file-name.ts`, because the layers below this one need them too.
 */
import type { Host } from "../../../host/contract";
import { defineScript } from "../../../host/script";
import { parseFileName, VERSION_DIR, zxidOf, type FileName } from "../../protocol/files/file-name";

export interface Folders {
  readonly dataDir: string;
  readonly dataLogDir: string;
}

export interface NamedFile {
  readonly name: string;
  readonly bytes: number;
}

/** A server's snapshots and transaction logs, each in zxid order. */
export interface DataFiles {
  readonly snapshots: readonly NamedFile[];
  readonly logs: readonly NamedFile[];
}

/** @param directory a `dataDir` or `dataLogDir` */
export function versionDir(folder: string): string {
  return `${folder}/${VERSION_DIR}`;
}

/** A server's `version-2` directories: one if `dataDir` and `dataLogDir` are equal, otherwise two. */
export function versionDirs({ dataDir, dataLogDir }: Folders): string[] {
  return [...new Set([dataDir, dataLogDir])].map(versionDir);
}

/** @param directory the `dataDir` for a snapshot, the `dataLogDir` for a transaction log */
export function dataFilePath(folder: string, name: string): string {
  return `${versionDir(folder)}/${name}`;
}

export const listFilesScript = defineScript<Folders>(__dirname, "scripts/list-files.sh").returning(
  (output): DataFiles => ({
    snapshots: selectFiles(output.all("data").map(parseSizeAndName), "snapshot"),
    logs: selectFiles(output.all("log").map(parseSizeAndName), "log"),
  }),
);

/** Lists the files whose names a server would write, and ignores all others. A missing directory counts as empty. */
export function listFiles(host: Pick<Host, "query">, { dataDir, dataLogDir }: Folders): Promise<DataFiles> {
  return host.query(listFilesScript, { dataDir, dataLogDir });
}

/**
 * Selects the logs that a server would replay after `zxid`: the last log that begins at or before `zxid + 1`, and all
 * later logs.
 */
export function logsFrom(logs: readonly NamedFile[], zxid: bigint): string[] {
  const first = logs.findLast(({ name }) => zxidOf(name) <= zxid + 1n);
  return logs.filter((log) => log === first || zxidOf(log.name) > zxid + 1n).map(({ name }) => name);
}

function parseSizeAndName(line: string): NamedFile {
  const blank = line.indexOf(" ");
  return { bytes: Number(line.slice(0, blank)), name: line.slice(blank + 1) };
}

function selectFiles(files: readonly NamedFile[], kind: FileName["kind"]): NamedFile[] {
  return files
    .filter(({ name }) => parseFileName(name)?.kind === kind)
    .sort((a, b) => (zxidOf(a.name) < zxidOf(b.name) ? -1 : 1));
}
