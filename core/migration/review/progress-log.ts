/**
 * Writes every line of a run's progress, with its time, to `progress.log` beside the reports. A terminal shows only the
 * current step.
 */
import { appendFileSync, mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { formatPhase, formatTimeOfDay, markPause, type Caller } from "../session/progress";
import { resolveReportsDirectory } from "./report-files";

/**
 * Wraps a caller so that its progress is also appended to the log file.
 * @param reports the `reports` argument of the migration
 */
export function addProgressLog(caller: Caller, reports: string): Caller {
  const path = join(resolveReportsDirectory(reports), "progress.log");
  ignoreWriteErrors(() => mkdirSync(dirname(path), { recursive: true }));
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
      appendLine(markPause(formatPhase(event), event.blocksWrites === true));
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
