/**
 * Reads and replaces a consumer's configuration file.
 *
 * A file is normally replaced by a rename, which is atomic. A file that is a mount point, as in a container, can only be overwritten
 * in place, and that can be interrupted. So `in-place.ts` first saves the new content elsewhere. While such a saved copy exists, it
 * counts as the file's content, and the file itself may be damaged.
 */
import { Refusal } from "../engine/errors";
import {
  isMountPoint,
  readCurrentContent,
  readInterruptedWriteContent,
  writeInPlace,
  type EditedFile,
} from "./in-place";

/**
 * The current content of a file that a migration edits.
 * @param what describes the file in the refusal
 * @throws Refusal when there is no such file
 */
export async function readEditedFile(file: EditedFile, what: string): Promise<Buffer> {
  const { host, path } = file;
  const content = await readCurrentContent(file);
  if (content) return content;
  const where = `${host.name}:${path}`;
  throw new Refusal([
    {
      code: "edited-file-missing",
      where,
      message: `this file does not exist. It is ${what}.`,
      fix: "Restore it. Then run the same command again.",
    },
  ]);
}

/** Replaces the content of a file. Its attributes stay. Does nothing when the file has that content already. */
export async function replaceContent(file: EditedFile, content: Buffer): Promise<void> {
  const [interruptedContent, storedContent, isMounted] = await Promise.all([
    readInterruptedWriteContent(file),
    file.host.readFile(file.path),
    isMountPoint(file),
  ]);
  if (interruptedContent === undefined && storedContent?.equals(content)) return;
  await writeContent(file, content, { isMounted });
}

/**
 * Like {@link replaceContent}, but also writes when nothing changes. That verifies early that the file can be replaced.
 */
export async function rewriteFile(file: EditedFile, content: Buffer): Promise<void> {
  await writeContent(file, content, { isMounted: await isMountPoint(file) });
}

async function writeContent(
  file: EditedFile,
  content: Buffer,
  { isMounted }: { readonly isMounted: boolean },
): Promise<void> {
  if (isMounted) return writeInPlace(file, content);
  await file.host.writeFile(file.path, content);
}
