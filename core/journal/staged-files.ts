/**
 * Replaces a consumer's files in two halves, so that the half which paused writers wait for is one short request. Staging writes
 * each new file, flushed and with the old one's attributes, into a hidden directory beside it, where its program does not look.
 * Installing renames it, provided that nobody has changed the old file meanwhile.
 */
import { hash } from "node:crypto";
import type { Host } from "../host/contract";
import { defineScript } from "../host/script";
import { getMigrationDirectory } from "./state-directory";

/** One consumer's files on one host. */
export interface StagingArea {
  readonly host: Host;
  readonly migration: string;
  readonly consumer: string;
}

/** @returns false if the file does not have `oldContent` */
export async function stageFile(
  area: StagingArea,
  {
    path,
    oldContent,
    newContent,
  }: { readonly path: string; readonly oldContent: Buffer; readonly newContent: Buffer },
): Promise<boolean> {
  const checksums = { oldChecksum: hash("sha256", oldContent), newChecksum: hash("sha256", newContent) };
  return area.host.exec(
    stageFileScript,
    { list: getListPath(area), path, ...checksums },
    { stdin: newContent },
  );
}

/** @returns the path of a file that has changed since it was staged, in which case no file is replaced */
export function installStagedFiles(area: StagingArea): Promise<string | undefined> {
  return area.host.exec(installStagedFilesScript, { list: getListPath(area) });
}

export async function discardStagedFiles(area: StagingArea): Promise<void> {
  const list = getListPath(area);
  // Usually nothing is staged, and a read needs no login shell.
  if (await area.host.readFile(list)) await area.host.exec(discardStagedFilesScript, { list });
}

/** The host keeps the list of staged files, so that any later run can remove them without asking the consumer's program. */
function getListPath({ migration, consumer }: StagingArea): string {
  return `${getMigrationDirectory(migration)}/staged-${consumer}`;
}

export const stageFileScript = defineScript<{
  list: string;
  path: string;
  oldChecksum: string;
  newChecksum: string;
}>(__dirname, "scripts/stage-file.sh").returning((output) => !output.has("changed"));

export const installStagedFilesScript = defineScript<{ list: string }>(
  __dirname,
  "scripts/install-staged-files.sh",
).returning((output) => output.first("changed"));

export const discardStagedFilesScript = defineScript<{ list: string }>(
  __dirname,
  "scripts/discard-staged-files.sh",
);
