/**
 * An unfinished move, such as a standby, has left a copy of the data on its destination. This file predicts what continuing the move
 * will do with that copy. The preview and `status` show the prediction. Changes nothing.
 *
 * A copy is `outdated` if the move will be undone, and the data copied again by a new plan. It is `usable` if the move will go on with
 * its present plan, and `unknown` if the hosts do not tell.
 */
import { ask } from "../../../engine/ask";
import { isPastPointOfNoReturn, isReplannedIfReverted } from "../../../engine/execute";
import type { Move } from "../../../engine/operation";
import type { MigrationContext } from "../../../migration/state/context";
import type { OperationRun } from "../../../migration/state/operation-run";
import type { Row } from "../../../report/model";
import { inspectCopyOnHosts, type CopyStatus } from "./copy-on-hosts";
import { observeReplication, type Lag } from "./replication";

export type { CopyStatus };

const USABLE: CopyStatus = { state: "usable", stoppedServers: [] };

/** @param options.isRunning whether a process is working on the run now */
export async function observeCopy(
  context: MigrationContext,
  run: OperationRun<Move>,
  { isRunning = false } = {},
): Promise<{ readonly copy: CopyStatus; readonly lag: Lag }> {
  const { lag, obstacle } = await observeReplication(context, run, { isRunning });
  if (obstacle !== undefined) return { lag, copy: { state: "outdated", reason: obstacle } };

  // A running process changes the destination's servers, and an inspection would take those changes for damage.
  if (isRunning) return { lag, copy: USABLE };
  if (keepsPlanInAnyCase(run)) return { lag, copy: USABLE };

  const inspection = await ask(inspectCopyOnHosts(context, run));
  if (inspection.state === "unknown") return { lag, copy: { state: "unknown", reason: inspection.reason } };
  return { lag, copy: inspection.value };
}

/**
 * Only a live move, or a migration by snapshot, is planned again if its copy is damaged, and only before its point of no return. Any
 * other move goes on with its plan whatever the hosts show, so they need not be inspected.
 */
function keepsPlanInAnyCase(run: OperationRun<Move>): boolean {
  return isPastPointOfNoReturn(run) || !isReplannedIfReverted(run.plan);
}

/** Returns no row if the move simply continues. */
export function formatCopyRows(copy: CopyStatus): Row[] {
  switch (copy.state) {
    case "outdated":
      return [["Copy", `the data is copied again before the cutover, because ${copy.reason}`]];
    case "unknown":
      return [
        ["Copy", `the data may be copied again, because the copy could not be checked: ${copy.reason}`],
      ];
    case "usable": {
      if (copy.stoppedServers.length === 0) return [];
      const stopped = copy.stoppedServers.join(", ");
      return [
        [
          "Copy",
          `stopped, and started first: ${stopped}. The data may be copied again if replication cannot continue then`,
        ],
      ];
    }
  }
}
