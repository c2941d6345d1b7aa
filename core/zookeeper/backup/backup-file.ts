/** Writes and verifies a backup on the operator's machine. */
import { createHash } from "node:crypto";
import { createReadStream, existsSync, rmSync } from "node:fs";
import { open, rename, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { MigrationError } from "../../engine/errors";
import type { Bytes } from "../protocol/files/jute-stream";
import { summarizeSnapshot } from "../protocol/files/rewrite-snapshot";
import type { TreeSummary } from "../protocol/files/tree-summary";
import type { Ensemble } from "../server/ensemble";
import type { ExportRequest } from "./export-server";
import { exportTree, type ExportedEnsemble } from "./export-tree";

export interface BackupFile {
  readonly sha256: string;
  readonly bytes: number;
  readonly tree: TreeSummary;
  /** The latest time at which a znode's data was written, in milliseconds since 1970. */
  readonly lastModifiedMs: number;
}

const READ_CHUNK_BYTES = 1 << 20;

/**
 * Creates the file with mode 0600. It appears under its name only after it has been synced and read back.
 * @throws Refusal if no server has the requested tree
 * @throws MigrationError if the file exists, or cannot be written
 */
export async function writeBackup(
  ensemble: Ensemble,
  path: string,
  request: Omit<ExportRequest, "write">,
): Promise<ExportedEnsemble & BackupFile> {
  requireNewFile(path);
  const part = `${path}.${process.pid}.part`;
  const removePart = () => rmSync(part, { force: true });
  process.once("exit", removePart);
  try {
    const write = (bytes: Bytes | string) => {
      removePart();
      return writeFile(part, bytes, { flag: "wx", mode: 0o600, flush: true });
    };
    await write("");
    const exported = await exportTree(ensemble, { ...request, write });
    const file = await inspectBackupFile(part);
    if (file.tree.digest !== exported.written.digest)
      throw createUnwritableError(path, "it differs when it is read back");
    requireNewFile(path);
    await rename(part, path);
    await syncDirectory(dirname(path));
    return { ...exported, ...file };
  } catch (error) {
    throw isSystemError(error) ? createUnwritableError(path, error.message) : error;
  } finally {
    process.off("exit", removePart);
    if (existsSync(part)) removePart();
  }
}

/** @throws BrokenFileError if the file is not an intact snapshot */
async function inspectBackupFile(path: string): Promise<BackupFile> {
  const hash = createHash("sha256");
  let [bytes, lastModifiedMs] = [0, 0];
  const readAndHash = async function* () {
    for await (const chunk of createReadStream(path, { highWaterMark: READ_CHUNK_BYTES }) as Bytes) {
      hash.update(chunk);
      bytes += chunk.length;
      yield chunk;
    }
  };
  const { summary } = await summarizeSnapshot(path, readAndHash(), {
    onNode: ({ mtimeMs }) => void (lastModifiedMs = Math.max(lastModifiedMs, mtimeMs)),
  });
  return { sha256: hash.digest("hex"), bytes, tree: summary, lastModifiedMs };
}

/** An earlier backup may be the only copy from before an accident. */
function requireNewFile(path: string): void {
  if (!existsSync(path)) return;
  throw new MigrationError(
    "backup-file-exists",
    `${path}: found an existing file; expected a new name, because a backup never replaces another. Choose another name.`,
  );
}

async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path);
  await directory.sync().finally(() => directory.close());
}

function isSystemError(error: unknown): error is Error {
  return typeof error === "object" && error !== null && "syscall" in error;
}

function createUnwritableError(path: string, reason: string): MigrationError {
  return new MigrationError(
    "backup-file-unwritable",
    `${path}: found that the file cannot be written: ${reason}. Choose an existing directory with enough free space.`,
  );
}
