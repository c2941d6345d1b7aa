/**
 * The protocol of the shells that stay on a host and run one command after another (`read-shell.ts`, `warm-shell.ts`). They have
 * a single output stream, on which each result reads `STDOUT mark EXIT_CODE mark STDERR mark`. The mark is a random string.
 * This file renders the shell text that prints such a result.
 *
 * A command never gets the shell's own output. It may start a program of another user, which could keep that descriptor open and
 * forge the results of later commands. So both of its streams pass through new pipes, which are read to their ends.
 */
import type { HostLock } from "./exec-context";
import { renderHostLockCheck } from "./frame";

/** Standard output, exit code and standard error. */
export const PARTS_PER_RESULT = 3;

/**
 * Returns shell text that runs a command, under the host lock if one is given, and prints its result. The text is one compound
 * command, so the shell runs nothing if only a part arrives. With indentation, it reads:
 *
 * ```sh
 * {
 *   stderr_text=$(
 *     exec 2>&1 </dev/null                # All standard error from here on is captured.
 *     code=$(
 *       {
 *         { ISOLATED_COMMAND; echo $? >&4; } | cat >&3   # Standard output goes to descriptor 3, and the exit code to 4,
 *       } 4>&1                                           # which is captured. The pipeline's own code would be that of `cat`.
 *     )
 *     exit "${code:-1}"                   # Ends only the outer $(…). The code is missing if the pipeline was killed.
 *   )
 *   printf 'MARK%sMARK%sMARK' "$?" "$stderr_text"        # $? comes from that `exit`.
 * } 3>&1                                  # Descriptor 3 is the shell's own output.
 * ```
 */
export function renderMarkedCommand(command: string, mark: string, hostLock: HostLock | undefined): string {
  const isolatedCommand = renderIsolatedCommand(command, hostLock);
  const lines = [
    "{",
    "stderr_text=$(exec 2>&1 </dev/null",
    `code=$({ { ${isolatedCommand}; echo $? >&4; } | cat >&3; } 4>&1)`,
    'exit "${code:-1}")',
    `printf '${mark}%s${mark}%s${mark}' "$?" "$stderr_text"`,
    "} 3>&1",
  ];
  return `${lines.join("\n")}\n`;
}

/**
 * Runs the command in a subshell, so that it inherits none of our descriptors:
 * - 3 and 4 are closed for the whole subshell.
 * - 9 is where the subshell holds the host lock, so it is closed only for the command. Without `exit $?`, a shell could replace the
 *   subshell with its last command, which would release the lock too early.
 */
function renderIsolatedCommand(command: string, hostLock: HostLock | undefined): string {
  const takeLock = hostLock ? renderHostLockCheck(hostLock.args) : "";
  return `(${takeLock}\n${command} 9>&-; exit $?) 3>&- 4>&-`;
}
