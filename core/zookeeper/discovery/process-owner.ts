/**
 * Limits the rights of commands that were derived from a running process.
 *
 * Any user of a host controls the arguments, name, environment and working directory of their own processes. A path that
 * was read from a process must therefore run as that user, and never with the rights of our login.
 */
import type { Host } from "../../host/contract";
import { quoteCommand } from "../../host/quote";
import { defineScript } from "../../host/script";
import { USER_NAME } from "../config/supervisor-schema";

export const findProcessOwnerScript = defineScript<{ pid: number }>(
  __dirname,
  "scripts/find-process-owner.sh",
  { isShared: true },
).returning((output) => output.first("owner"));

/**
 * Returns the user who controls the arguments, environment and working directory of the process.
 *
 * @returns undefined if no such user can be named: the process has ended, its uid has no name, it runs in a container
 * (where its paths mean other files), or it is a setuid program, whose arguments were chosen by a less privileged
 * caller
 */
export async function findProcessOwner(host: Host, pid: number): Promise<string | undefined> {
  const owner = await host.query(findProcessOwnerScript, { pid });
  return owner !== undefined && USER_NAME.test(owner) ? owner : undefined;
}

/** Returns a shell command that runs `argv` as `user`, for a login that is root. */
export function quoteCommandAs(user: string, argv: readonly string[]): string {
  return quoteCommand(prefixWithUser(user, argv));
}

export function prefixWithUser(user: string, argv: readonly string[]): readonly string[] {
  return user === "root" ? argv : ["runuser", "-u", user, "--", ...argv];
}
