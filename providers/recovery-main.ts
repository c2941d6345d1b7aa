/** The program of the recovery process, see `core/migration/session/recovery-process.ts`. It reports to `progress.log`. */
import { text } from "node:stream/consumers";
import { getErrorText } from "../core/engine/errors";
import { LockHeld } from "../core/journal/lock";
import {
  requireWritesResumed,
  settleInterruptedCutover,
  withRecoverySession,
} from "../core/migration/operations/recover";
import { addProgressLog } from "../core/migration/review/progress-log";
import type { Caller } from "../core/migration/session/progress";
import { parseArguments } from "../core/migration/session/recovery-process";
import type { MigrationArgs } from "../core/migration/state/args";

/** Each attempt waits for three seconds. A standby that the dead run had displaced may hold the lock for a moment. */
const LOCK_ATTEMPTS = 3;

async function main(): Promise<void> {
  const input = await text(process.stdin);
  if (input === "") return;
  const args = parseArguments(input);
  // The lock is yielded, so that an operator's own command is never refused for this process.
  const caller = addProgressLog({ log: () => undefined, yields: true }, args.reports);
  caller.log("recovery: Pulumi has exited during a move");
  for (let attempt = 1; ; attempt++) {
    try {
      return await recover(args, caller);
    } catch (error) {
      if (error instanceof LockHeld && attempt < LOCK_ATTEMPTS) continue;
      return caller.log(`recovery: failed: ${getErrorText(error)}`);
    }
  }
}

function recover(configured: MigrationArgs, caller: Caller): Promise<void> {
  return withRecoverySession(configured, caller, async (session, args) => {
    // A step that is under way must not take a host's lock away from the new run.
    session.lost.addEventListener("abort", () => {
      caller.log("recovery: stopped, because the lock was lost or another command has taken over");
      process.exit(1);
    });
    if (!(await settleInterruptedCutover(session, args))) return caller.log("recovery: no server was frozen");
    await requireWritesResumed(session, args, true);
    caller.log("recovery: done");
  });
}

void main().finally(() => process.exit());
