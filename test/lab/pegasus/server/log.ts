/**
 * Logs like Pegasus: everything goes to a file below the data directory, and errors also to stderr. A fatal line ends the
 * process with 134, the exit code of an abort. Lines are written synchronously, so that the reason is on the disk when
 * the process ends.
 */
import { appendFileSync, mkdirSync } from "node:fs";
import { join } from "node:path";

export class Log {
  private readonly file: string;

  constructor(
    private readonly role: "meta" | "replica",
    dataDir: string,
  ) {
    const directory = join(dataDir, "log");
    mkdirSync(directory, { recursive: true });
    const started = formatLocalTimestamp(new Date()).replace(/[-:]/g, "").replace(/[ .]/g, "_");
    this.file = join(directory, `${role}.log.${started}`);
  }

  info(where: string, text: string): void {
    this.write("I", where, text);
  }

  warn(where: string, text: string): void {
    this.write("W", where, text);
  }

  error(where: string, text: string): void {
    process.stderr.write(this.write("E", where, text));
  }

  /** Imitates an abort: exit code 134, no clean-up, and the ZooKeeper session is left to time out. */
  fatal(where: string, text: string): never {
    process.stderr.write(this.write("F", where, `assertion expression: [false] ${text}`));
    process.exit(134);
  }

  private write(level: "I" | "W" | "E" | "F", where: string, text: string): string {
    const line = `${formatLogPrefix(level)} ${this.role}.stand-in: ${where}: ${text}\n`;
    appendFileSync(this.file, line);
    return line;
  }
}

/**
 * Returns the start of a log line (level, time and pid), such as `I2026-11-22 08:33:14.876 (1795336394876000000
 * 30527)`.
 */
export function formatLogPrefix(level: string): string {
  const now = new Date();
  return `${level}${formatLocalTimestamp(now)} (${now.getTime()}000000 ${process.pid})`;
}

/** Formats a date in local time as Pegasus does, such as `2026-11-22 08:33:14.876`. */
export function formatLocalTimestamp(date: Date): string {
  const padWithZeros = (value: number, width = 2) => String(value).padStart(width, "0");
  return (
    `${date.getFullYear()}-${padWithZeros(date.getMonth() + 1)}-${padWithZeros(date.getDate())} ` +
    `${padWithZeros(date.getHours())}:${padWithZeros(date.getMinutes())}:${padWithZeros(date.getSeconds())}.${padWithZeros(date.getMilliseconds(), 3)}`
  );
}
