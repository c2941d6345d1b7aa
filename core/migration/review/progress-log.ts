/**
 * Writes every line of a run's progress, with its time, to `progress.log` beside the reports. Pulumi shows the current
 * step only in the last column of its table, and a terminal of fewer than 140 columns has no room for it.
 */
import { appendFileSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import type { Caller } from "../session/progress";
import { PHASES, timeOfDay } from "../session/progress";
import { reportsFolder } from "./report-files";

/**
 * Wraps a caller so that its progress is also appended to the log file.
 * @param reports the `reports` argument of the migration
 */
export function logged(caller: Caller, reports: string): Caller {
  const folder = reportsFolder(reports);
  ifPossible(() => mkdirSync(folder, { recursive: true }));
  const path = join(folder, "progress.log");
  const note = (text: string) =>
    ifPossible(() => appendFileSync(path, `${timeOfDay()}  ${text}\n`, { mode: 0o600 }));
  return {
    ...caller,
    say(line) {
      note(line);
      caller.say(line);
    },
    show(line) {
      note(line);
      (caller.show ?? caller.say)(line);
    },
    begin(phase) {
      note(PHASES[phase]);
      caller.begin?.(phase);
    },
  };
}

/** Ignores write errors, because Pulumi shows the lines too and a full disk must not abort a move. */
function ifPossible(write: () => void): void {
  try {
    write();
  } catch {
    // The line is simply missing from the log.
  }
}
