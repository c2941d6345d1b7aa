/**
 * Builds commands that run with the rights of another user.
 *
 * Any user of a host controls the arguments, name, environment and working directory of their own processes. A path that
 * was read from a process must therefore run as that process's owner, and never with the rights of our login.
 */
import { quoteCommand } from "../engine/commands";

/** Matches a user name that cannot be mistaken for an option. `stat` prints UNKNOWN for a uid without a name. */
export const USER_NAME = /^(?!UNKNOWN$)\w[\w.@-]{0,63}\$?$/;

/** Returns a shell command that runs `argv` as `user`, for a login that is root. */
export function quoteCommandAs(user: string, argv: readonly string[]): string {
  return quoteCommand(prefixWithUser(user, argv));
}

export function prefixWithUser(user: string, argv: readonly string[]): readonly string[] {
  return user === "root" ? argv : ["runuser", "-u", user, "--", ...argv];
}
