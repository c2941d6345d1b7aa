/**
 * Writes files in place if a rename cannot replace them. A single file that is mounted into a container or a host is a
 * mount point, and no file can be renamed over a mount point.
 *
 * A write in place can stop half way. So the new content is first saved next to the originals. As long as that copy
 * exists, it counts as the file's content, and the next edit of the file writes it again.
 */
import type { Host } from "../host/contract";
import { folderOf } from "./folder";
import { SAFE_PATHS } from "../host/safe-paths";

/** A file on a host that a migration edits. */
export interface EditedFile {
  readonly host: Host;
  /** Name of the migration: see {@link folderOf}. */
  readonly migration: string;
  readonly path: string;
}

export async function isMountPoint({ host, path }: EditedFile): Promise<boolean> {
  const { stdout } = await host.script(MOUNTED, [path]);
  return stdout.trim() !== "";
}

export async function writeInPlace(file: EditedFile, content: Buffer): Promise<void> {
  const { host, path } = file;
  const whole = wholeOf(file);
  await host.script('mkdir -p -m 0700 "$(dirname "$1")"', [whole]);
  await host.writeFile(whole, content, { mode: "0600" });
  await host.script(COPY_OVER, [whole, path]);
}

/** $1 content $2 file. The file is not emptied first, because its program may read it at any moment. */
const COPY_OVER = `
${SAFE_PATHS}
set -e
enter_parent "$2"
dd if="$1" of="./$file_name" bs=256K oflag=nofollow conv=notrunc,nocreat status=none
dd if=/dev/null of="./$file_name" bs=1 seek="$(wc -c < "$1")" oflag=nofollow conv=nocreat,fsync status=none
rm "$1"`;

/** The new content, if a write in place has stopped half way; otherwise undefined. */
export function readCutOff(file: EditedFile): Promise<Buffer | undefined> {
  return file.host.readFile(wholeOf(file));
}

/** Where the new content is saved until the write in place is finished. */
export function wholeOf({ migration, path }: EditedFile): string {
  return `${folderOf(migration)}/in-place${path}`;
}

/** For scripts: `is_mounted PATH`. No part of the path may be a link. In mountinfo, a blank in a path is \040. */
export const IS_MOUNTED = `is_mounted() {
  at=$(printf '%s' "$1" | sed 's/ /\\\\040/g')
  while read -r _ _ _ _ mounted _; do [ "$mounted" != "$at" ] || return 0; done < /proc/self/mountinfo
  return 1
}`;

const MOUNTED = `
${IS_MOUNTED}
! is_mounted "$(readlink -f -- "$1")" || echo yes`;
