/** Paths on the machine that runs Pulumi. */
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, isAbsolute, join, relative, resolve } from "node:path";

/** `~` is the home of the user who runs Pulumi. A relative path starts in the directory that has Pulumi.yaml. */
export function localPath(written: string, from = process.cwd()): string {
  return resolve(findProjectFolder(from) ?? ".", written.replace(/^~(?=\/|$)/, homedir()));
}

/**
 * Returns the path in a form that also works on a colleague's machine: relative if it is inside the project, and with
 * `~` if it is inside the user's home. A shell has usually expanded `~` before we see it. Other paths stay as they are
 * written.
 */
export function toPortablePath(written: string): string {
  if (!isAbsolute(written)) return written;
  const below = (folder: string | undefined) => {
    const path = folder === undefined || folder === dirname(folder) ? ".." : relative(folder, written);
    return path.split("/")[0] === ".." ? undefined : path;
  };
  const inHome = below(homedir());
  return below(findProjectFolder(process.cwd())) ?? (inHome === undefined ? written : `~/${inHome}`);
}

/**
 * The working directory cannot serve as the base: Pulumi runs the program and the provider in the build output, which
 * every build empties.
 */
function findProjectFolder(from: string): string | undefined {
  if (existsSync(join(from, "Pulumi.yaml"))) return from;
  return from === dirname(from) ? undefined : findProjectFolder(dirname(from));
}
