/**
 * Keeps the terminal's status line informed of the consumers that cannot write. The line reads them from the process's
 * {@link WaitingConsumers}, which outlasts one operation, because a pause lasts from a move until the consumer's repointing.
 */
import type { MigrationArgs } from "../../migration/inputs/args";
import { getMigrationId } from "../../migration/inputs/migration-id";
import { getProcessState } from "../../migration/session/process-state";
import type { Caller } from "../../migration/session/progress";
import { WaitingConsumers } from "../../migration/session/waiting-consumers";

/** Wraps a caller, so that the steps which pause and resume a consumer update the status line. */
export function trackPausesInStatusLine(args: MigrationArgs, caller: Caller): Caller {
  const waiting = getWaitingConsumers(args);
  const names = args.consumers.map(({ name }) => name);
  return {
    ...caller,
    step(event) {
      waiting.followStep(event, names);
      caller.step?.(event);
    },
  };
}

/** @param pausedConsumers the consumers that the journal has as paused */
export function showPausedConsumers(args: MigrationArgs, pausedConsumers: MigrationArgs["consumers"]): void {
  getWaitingConsumers(args).setPaused(pausedConsumers.map(({ name }) => name));
}

function getWaitingConsumers(args: MigrationArgs): WaitingConsumers {
  const { waitingConsumers } = getProcessState();
  return waitingConsumers.getOrInsertComputed(getMigrationId(args), () => new WaitingConsumers());
}
