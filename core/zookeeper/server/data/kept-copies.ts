/**
 * Lists and tidies the directories `version-2.aside-…` that backups (`backup.ts`) leave on a host. They hold data that was
 * replaced, or that an undone move had copied.
 */
import type { Host } from "../../../host/contract";
import { defineScript, splitFirstWord } from "../../../host/script";
import type { ServerDisk } from "./backup";
import type { DataDirectories } from "./data-directory";

export interface KeptCopy {
  readonly path: string;
  /** The size of its snapshots and logs. */
  readonly bytes: number;
}

/** Lists the kept copies on a host, sorted by path. */
export async function listKeptCopies(
  host: Host,
  { dataDir, dataLogDir }: DataDirectories,
): Promise<KeptCopy[]> {
  const files = await host.query(listKeptCopiesScript, { dataDir, dataLogDir });
  const bytesByPath = new Map<string, number>();
  for (const { path, bytes } of files) bytesByPath.set(path, (bytesByPath.get(path) ?? 0) + bytes);
  const copies = [...bytesByPath].map(([path, bytes]) => ({ path, bytes }));
  return copies.sort((a, b) => a.path.localeCompare(b.path));
}

/** Returns an entry for each file, with its directory and its size. */
export const listKeptCopiesScript = defineScript<DataDirectories>(
  __dirname,
  "scripts/list-kept-copies.sh",
).returning((output) => output.all("file").map(parseFileLine));

/** Parses `BYTES DIRECTORY`. */
function parseFileLine(line: string): KeptCopy {
  const [bytes, path] = splitFirstWord(line);
  return { path, bytes: parseInt(bytes) };
}

/**
 * The backup of a disabled server includes the invalid logs that disable it (`server/disable.ts`). This deletes them from the
 * kept copies. Call it only once no undo will restore a backup, because the restored server must still be disabled.
 */
export async function removeKeptInvalidLogs({ host, ensemble: { dataLogDir } }: ServerDisk): Promise<void> {
  await host.exec(removeKeptInvalidLogsScript, { dataLogDir });
}

export const removeKeptInvalidLogsScript = defineScript<{ dataLogDir: string }>(
  __dirname,
  "scripts/remove-kept-invalid-logs.sh",
);
