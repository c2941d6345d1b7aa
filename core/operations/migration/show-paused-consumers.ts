/**
 * Keeps the terminal's status line informed of the consumers that cannot write. The line reads them from the process's
 * {@link WaitingConsumers}, which outlasts one operation, because a pause lasts from a move until the consumer's repointing.
 */
import type { WritesEvent } from "../../engine/progress";
import { listStoppedJobsNow } from "../../engine/timeline";
import type { MigrationArgs } from "../../migration/inputs/args";
import { getMigrationId } from "../../migration/inputs/migration-id";
import { getProcessState } from "../../migration/session/process-state";
import type { Caller } from "../../migration/session/progress";
import { WaitingConsumers } from "../../migration/session/waiting-consumers";
import { listPausedConsumers, type MigrationContext } from "../../migration/state/context";
import { listServingDespiteStoppedJobs } from "../../migration/state/write-pause";

/** Wraps a caller, so that the steps which pause and resume a consumer update the status line, and are logged. */
export function trackPausesInStatusLine(args: MigrationArgs, caller: Caller): Caller {
  const waiting = getWaitingConsumers(args);
  const names = args.consumers.map(({ name }) => name);
  const report = (event: WritesEvent | undefined) => event && caller.writes?.(event);
  return {
    ...caller,
    writes(event) {
      waiting.followWrites(event);
      caller.writes?.(event);
    },
    stage(event) {
      report(waiting.followStage(event));
      caller.stage?.(event);
    },
    step(event) {
      report(waiting.followStep(event, names));
      caller.step?.(event);
    },
  };
}

/** Corrects the status line by the journal. */
export function showPausedConsumers(context: MigrationContext): void {
  const { args, history } = context;
  const stops = history.finalized ? [] : listStoppedJobsNow(history.runs);
  const serving = listServingDespiteStoppedJobs(history);
  const paused = listPausedConsumers(context).map(({ name }) => name);
  getWaitingConsumers(args).setPaused(
    paused.filter((name) => !serving.includes(name)),
    new Map(stops.map(({ name, from }) => [name, Date.parse(from)])),
  );
}

function getWaitingConsumers(args: MigrationArgs): WaitingConsumers {
  const { waitingConsumers } = getProcessState();
  return waitingConsumers.getOrInsertComputed(getMigrationId(args), () => new WaitingConsumers());
}
