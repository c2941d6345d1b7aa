/**
 * Prints the last message of this process: whether writes are paused, and which command to run next.
 *
 * The engine sends SIGINT when it is done, and when ^C was pressed twice. It still accepts a line then, and shows it
 * among the diagnostics. We do not write to the terminal ourselves, because the engine still draws on it and would
 * overwrite the line. If the Pulumi CLI was killed, it prints nothing more, and we write to the terminal.
 */
import { appendFileSync } from "node:fs";
import { isBusy } from "../core/migration/session/session";
import { formatStatus, WRITES_GO_ON } from "../core/migration/session/status";
import type { EngineLog } from "./engine-log";

/** The engine kills this process after five seconds. */
const TOLD_WITHIN_MS = 2_000;

/** Called when the engine ends this process. */
export async function endWithEngineTold(log: EngineLog, code: number): Promise<never> {
  const words = lastWords();
  if (words !== undefined) {
    log.write({ text: words });
    await Promise.race([log.flushed(), new Promise((resolve) => setTimeout(resolve, TOLD_WITHIN_MS))]);
  }
  process.exit(code);
}

/** Called when the engine is gone. */
export function endWithTerminalTold(code: number): never {
  const words = lastWords();
  if (words !== undefined) tellTerminal(`\n${words}\n`);
  process.exit(code);
}

function lastWords(): string | undefined {
  const standing = formatStatus();
  if (isBusy()) return `Stopped before the end.\n${standing ?? "Nothing was changed."}`;
  return standing === WRITES_GO_ON ? undefined : standing;
}

function tellTerminal(words: string): void {
  try {
    appendFileSync("/dev/tty", words);
  } catch {
    // No terminal, as in a pipeline.
    process.stderr.write(words);
  }
}
