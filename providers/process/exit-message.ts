/**
 * Prints the last message of this process: whether writes are paused, and which command to run next.
 *
 * The engine sends SIGINT when it is done, and when ^C was pressed twice. It still accepts a line then, and shows it
 * among the diagnostics. We do not write to the terminal ourselves, because the engine still draws on it and would
 * overwrite the line. If the Pulumi CLI was killed, it prints nothing more, and we write to the terminal.
 */
import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { toPrintable } from "../../core/engine/printable";
import { formatLastLines, WRITES_NOT_PAUSED } from "../../core/migration/session/last-line";
import { getProcessState } from "../../core/migration/session/process-state";
import { describeBackgroundRecovery } from "../../core/migration/session/recovery-process";
import type { EngineLog } from "./engine-log";
import { adviseWithoutSavedPlan } from "./saved-plan";

/** How long to wait for the last log line. Must be below the five seconds after which the engine kills this process. */
const LOG_FLUSH_TIMEOUT_MS = 2_000;
/** How long an exit waits for the commit. A move by snapshot may have to start its destination after the pin. */
const COMMIT_TIMEOUT_MS = 120_000;
const COMMIT_POLL_MS = 10;

/** Called when the engine ends this process. */
export async function logToEngineAndExit(log: EngineLog, code: number): Promise<never> {
  const message = formatExitMessage();
  if (message !== undefined) log.write({ text: adviseWithoutSavedPlan(message) });
  await Promise.race([log.flushed(), new Promise((resolve) => setTimeout(resolve, LOG_FLUSH_TIMEOUT_MS))]);
  await waitForCommit();
  process.exit(code);
}

/** Called when the engine is gone. */
export async function logToTerminalAndExit(code: number): Promise<never> {
  await waitForCommit();
  const message = formatExitMessage();
  if (message !== undefined) writeToTerminal(`\n${toPrintable(adviseWithoutSavedPlan(message))}\n`);
  process.exit(code);
}

/**
 * Lets a cutover finish once it has pinned the old servers, that is, frozen them for good. Exiting then would leave
 * writes paused, because only the commit opens the new servers. Before the pin, exiting is harmless, because the freeze
 * ends by itself when its lease expires.
 */
async function waitForCommit(): Promise<void> {
  const deadline = performance.now() + COMMIT_TIMEOUT_MS;
  while (getProcessState().sessions.isInPinWindow && performance.now() < deadline)
    await sleep(COMMIT_POLL_MS);
}

/** @returns undefined if all work has ended, and writes are not paused */
function formatExitMessage(): string | undefined {
  const { sessions, waitingRecoveries } = getProcessState();
  const { isBusy } = sessions;
  const status = formatLastLines();
  const hasWorkedOnMigration = status !== undefined;
  const stopped = "Stopped before the end.";

  if (hasWorkedOnMigration && status !== WRITES_NOT_PAUSED) {
    const recoveries = [...waitingRecoveries.values()].map(({ pid }) => describeBackgroundRecovery(pid));
    const pause = [status, ...recoveries].join("\n");
    return isBusy ? `${stopped}\n${pause}` : pause;
  }
  if (!isBusy) return undefined;
  // There is no time to ask the servers, so this speaks only of the run itself.
  return `${stopped}\n${hasWorkedOnMigration ? "This run has not left writes paused." : "Nothing was changed."}`;
}

function writeToTerminal(message: string): void {
  try {
    appendFileSync("/dev/tty", message);
  } catch {
    // No terminal, as in a pipeline.
    process.stderr.write(message);
  }
}
