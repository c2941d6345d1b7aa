/** Paths on the machine that runs Pulumi. */
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, isAbsolute, join, relative, resolve } from "node:path";

/** `~` is the home of the user who runs Pulumi. A relative path starts in the directory that has Pulumi.yaml. */
export function resolveLocalPath(userPath: string, from = process.cwd()): string {
  return resolve(findProjectDirectory(from) ?? ".", userPath.replace(/^~(?=\/|$)/, homedir()));
}

/**
 * Returns the path in a form that also works on a colleague's machine: relative if it is inside the project, and with
 * `~` if it is inside the user's home. A shell has usually expanded `~` before we see it. Other paths stay as they are
 * written.
 */
export function toPortablePath(userPath: string): string {
  if (!isAbsolute(userPath)) return userPath;
  const toRelativePath = (directory: string | undefined) => {
    const path =
      directory === undefined || directory === dirname(directory) ? ".." : relative(directory, userPath);
    return path.split("/")[0] === ".." ? undefined : path;
  };
  const inHome = toRelativePath(homedir());
  return (
    toRelativePath(findProjectDirectory(process.cwd())) ?? (inHome === undefined ? userPath : `~/${inHome}`)
  );
}

/**
 * Finds the nearest ancestor with a Pulumi.yaml. Relative paths cannot start in the working directory, because Pulumi
 * runs the program in the build output, which every build empties.
 */
function findProjectDirectory(from: string): string | undefined {
  if (existsSync(join(from, "Pulumi.yaml"))) return from;
  return from === dirname(from) ? undefined : findProjectDirectory(dirname(from));
}
