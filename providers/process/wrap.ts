/** Breaks lines between words. Pulumi leaves long lines to the terminal, which breaks them anywhere. */
import { closeSync, constants, existsSync, openSync } from "node:fs";
import { isatty, WriteStream } from "node:tty";
import { findEngineProcess } from "./engine-process";

/** Opens the terminal on which the engine prints. Undefined if it prints into a file or a pipe. */
export function openEngineTerminal(): number | undefined {
  try {
    const output = openSync(
      existsSync("/proc/self") ? `/proc/${findEngineProcess()?.pid}/fd/1` : "/dev/tty",
      NONBLOCKING_WRITE_FLAGS,
    );
    return isatty(output) ? output : void closeSync(output);
  } catch {
    return undefined;
  }
}

/** The width of that terminal. */
export function getEngineTerminalColumns(): number | undefined {
  const output = openEngineTerminal();
  if (output === undefined) return undefined;
  try {
    const terminal = new WriteStream(output);
    terminal.destroy();
    return terminal.columns || undefined;
  } catch {
    return undefined;
  }
}

const NONBLOCKING_WRITE_FLAGS = constants.O_WRONLY | constants.O_NOCTTY | constants.O_NONBLOCK;

/**
 * Wraps at spaces, without breaking long words. A two-column row such as `Warning  …` continues below its second
 * column.
 */
export function wrapLines(text: string, width: number): string {
  return text.replace(/^.+$/gm, (line) => {
    const head = /^(?: +|\S+(?: \S+){0,2} {2,})?/.exec(line)?.[0] ?? "";
    const indent = " ".repeat(head.length < width / 2 ? head.length : 0);
    const lines: string[] = [];
    for (const word of line.slice(head.length).split(" ")) {
      const last = lines.pop();
      if (last === undefined) lines.push(`${head}${word}`);
      else if (last.length + 1 + word.length <= width) lines.push(`${last} ${word}`);
      else lines.push(last, `${indent}${word}`);
    }
    return lines.join("\n");
  });
}
