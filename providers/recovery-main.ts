/** The program of the recovery process, see `core/migration/session/recovery-process.ts`. It reports to `progress.log`. */
import { text } from "node:stream/consumers";
import { getErrorText } from "../core/engine/errors";
import { addProgressLog } from "../core/migration/review/progress-log";
import { BACKGROUND_RECOVERY_MINUTES, parseArguments } from "../core/migration/session/recovery-process";
import { recoverUnattended } from "../core/operations/migration/unattended-recovery";

async function main(): Promise<void> {
  const input = await text(process.stdin);
  if (input === "") return;
  const args = parseArguments(input);
  const caller = addProgressLog({ log: () => undefined }, args.reports);
  caller.log("recovery: the run has ended before its cutover");
  try {
    const hasActed = await recoverUnattended(args, caller, {
      timeoutMs: BACKGROUND_RECOVERY_MINUTES * 60_000,
      awaitsEveryHost: true,
    });
    caller.log(hasActed ? "recovery: done" : "recovery: no pause was left to end");
  } catch (error) {
    caller.log(`recovery: failed: ${getErrorText(error)}`);
  }
}

void main().finally(() => process.exit());
