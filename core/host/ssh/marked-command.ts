/**
 * The protocol of the shells that stay on a host and run one command after another (`read-shell.ts`, `warm-shell.ts`). They have
 * a single output stream, on which each result reads `STDOUT mark EXIT_CODE mark STDERR mark`. The mark is a random string.
 * This file renders the shell text that prints such a result.
 *
 * A command never gets the shell's own output. It may start a program of another user, which could keep that descriptor open and
 * forge the results of later commands. So both of its streams pass through new pipes, which are read to their ends. The text
 * uses three descriptors, none of which the command inherits:
 *
 * - 3 is the shell's own output.
 * - 4 carries the command's exit code out of a pipeline, whose own exit code would be that of `cat`.
 * - 9 holds the host lock.
 */
import type { HostLock } from "./exec-context";
import { renderHostLockCheck } from "./frame";

/** Standard output, exit code and standard error. */
export const PARTS_PER_RESULT = 3;

/**
 * Returns shell text that runs a command, under the host lock if one is given, and prints its result. The text is one compound
 * command, so the shell runs nothing if only a part arrives.
 */
export function renderMarkedCommand(command: string, mark: string, hostLock: HostLock | undefined): string {
  const isolated = isolate(command, hostLock);
  const relayed = relayStdout(isolated);
  return printResult(relayed, mark);
}

/** Runs the command in a subshell that holds the host lock, and closes our three descriptors for it. */
function isolate(command: string, hostLock: HostLock | undefined): string {
  const lockCheck = hostLock ? renderHostLockCheck(hostLock.args) : "";
  return `(${lockCheck}\n${command} 9>&-; exit $?) 3>&- 4>&-`;
}

/** Passes the command's standard output through `cat` to descriptor 3, and then exits with the command's code. */
function relayStdout(command: string): string {
  const withCodeOn4 = `{ ${command}; echo $? >&4; }`;
  const pipeline = `${withCodeOn4} | cat >&3`;
  const collectCode = `code=$({ ${pipeline}; } 4>&1)`;
  // The code is missing if the pipeline was killed.
  const exitWithCode = 'exit "${code:-1}"';
  return `${collectCode}\n${exitWithCode}`;
}

/** Collects the command's standard error, and prints the rest of the result once its standard output has been printed. */
function printResult(command: string, mark: string): string {
  const collectStderr = `stderr_text=$(exec 2>&1 </dev/null\n${command})`;
  // After an assignment, `$?` is the exit code of its `$(…)`, and so that of the command.
  const printCodeAndStderr = `printf '${mark}%s${mark}%s${mark}' "$?" "$stderr_text"`;
  return `{\n${collectStderr}\n${printCodeAndStderr}\n} 3>&1\n`;
}
