/** Real files of other users, for tests of what root does in their directories. */
import { chownSync, lchownSync, mkdirSync, symlinkSync } from "node:fs";
import { quote } from "../../core/engine/commands";

/** The uid and gid of `nobody`, who stands in for a service's user. */
export const SERVICE_UID = 65534;

/** Creates a directory, with any missing parents, and gives the directory itself to the service's user. */
export function makeServiceUserDirectory(path: string): string {
  mkdirSync(path, { recursive: true });
  chownSync(path, SERVICE_UID, SERVICE_UID);
  return path;
}

/** Creates a symbolic link as if the service's user had. */
export function createServiceUserSymlink(path: string, target: string): string {
  symlinkSync(target, path);
  lchownSync(path, SERVICE_UID, SERVICE_UID);
  return path;
}

/** Wraps a shell command so that the service's user runs it, with no more rights than the kernel gives that user. */
export function asServiceUser(command: string): string {
  return `setpriv --reuid ${SERVICE_UID} --regid ${SERVICE_UID} --clear-groups sh -c ${quote(command)}`;
}
