/**
 * Writes every line of a run's progress, with its time, to `progress.log` beside the reports. Pulumi shows the current
 * step only in the last column of its table, and a terminal of fewer than 140 columns has no room for it.
 */
import { appendFileSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { beginsPause, formatPhase, formatTimeOfDay, markPause, type Caller } from "../session/progress";
import { resolveReportsDirectory } from "./report-files";

/**
 * Wraps a caller so that its progress is also appended to the log file.
 * @param reports the `reports` argument of the migration
 */
export function addProgressLog(caller: Caller, reports: string): Caller {
  const directory = resolveReportsDirectory(reports);
  ignoreWriteErrors(() => mkdirSync(directory, { recursive: true }));
  const path = join(directory, "progress.log");
  const appendLine = (text: string) =>
    ignoreWriteErrors(() => appendFileSync(path, `${formatTimeOfDay()}  ${text}\n`, { mode: 0o600 }));
  return {
    ...caller,
    log(line) {
      appendLine(line);
      caller.log(line);
    },
    show(line) {
      appendLine(line);
      (caller.show ?? caller.log)(line);
    },
    begin(event) {
      appendLine(markPause(formatPhase(event), beginsPause(event)));
      caller.begin?.(event);
    },
  };
}

/** Ignores write errors, because Pulumi shows the lines too and a full disk must not abort a move. */
function ignoreWriteErrors(write: () => void): void {
  try {
    write();
  } catch {
    // The line is simply missing from the log.
  }
}
