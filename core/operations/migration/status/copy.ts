/**
 * An unfinished move, such as a standby, has left a copy of the data on its destination. This file predicts whether continuing
 * the move can use that copy, or has to copy the data again. The preview and `status` show the prediction. Changes nothing.
 */
import { ask, type Answer } from "../../../engine/ask";
import { isPastPointOfNoReturn, isReplannedIfReverted } from "../../../engine/execute";
import { getOppositeSide, type Move } from "../../../engine/operation";
import type { MigrationContext } from "../../../migration/state/context";
import type { OperationRun } from "../../../migration/state/operation-run";
import type { Row } from "../../../report/model";
import { isDivergence } from "../../../zookeeper/relay/diverged";
import { measureLag } from "../../../zookeeper/relay/measure-lag";
import { logGapProblem } from "../../../zookeeper/relay/zxid-sequence";
import { replicate } from "../../../zookeeper/steps/cutover/replicate";
import { seed } from "../../../zookeeper/steps/seed/seed";
import { inspectCopyOnHosts, type CopyStatus } from "./copy-on-hosts";

export type { CopyStatus };

interface ObservedCopy {
  readonly copy: CopyStatus;
  /** How many transactions the destination lacks. Absent until it has caught up once, and after the point of no return. */
  readonly lag?: Answer<number>;
}

/**
 * The first case that applies decides:
 *
 * | finding                                                      | state of the copy                        |
 * | ------------------------------------------------------------ | ---------------------------------------- |
 * | the destination has diverged, or the donor's logs have a gap | outdated                                 |
 * | a process is working on the run                              | usable                                   |
 * | the run would keep its plan even if the copy were damaged    | usable                                   |
 * | the hosts cannot be inspected                                | unknown                                  |
 * | otherwise                                                    | what the hosts show (`copy-on-hosts.ts`) |
 *
 * @param options.isRunning whether a process is working on the run, whose changes must not be taken for damage
 */
export async function observeCopy(
  context: MigrationContext,
  run: OperationRun<Move>,
  { isRunning = false } = {},
): Promise<ObservedCopy> {
  // Measuring the lag also tests whether replication can continue: it fails if the destination has diverged, and the probe
  // fails if the donor has purged the next transactions. A running relay reads those itself, and needs no probe.
  const lag = await observeLag(context, run, { probesDonorLogs: !isRunning });
  const obstacle = findReplicationObstacle(run, lag);
  if (obstacle !== undefined) return { lag, copy: { state: "outdated", reason: obstacle } };

  if (isRunning || !isReplannedIfCopyDamaged(run))
    return { lag, copy: { state: "usable", stoppedServers: [] } };

  const inspection = await ask(inspectCopyOnHosts(context, run));
  if (inspection.state === "unknown") return { lag, copy: { state: "unknown", reason: inspection.reason } };
  return { lag, copy: inspection.value };
}

/** @returns undefined unless the destination has caught up once, and is still closed to clients */
async function observeLag(
  { runtime }: MigrationContext,
  run: OperationRun<Move>,
  options: { readonly probesDonorLogs: boolean },
): Promise<Answer<number> | undefined> {
  const seeded = seed.findResult(run);
  const hasCaughtUp = hasEverCaughtUp(run);
  if (!seeded || !hasCaughtUp || isPastPointOfNoReturn(run)) return undefined;
  const { to } = run.plan.operation;
  const move = { from: runtime.ensemble(getOppositeSide(to)), to: runtime.ensemble(to) };
  return ask(measureLag(move, BigInt(seeded.lastZxid), options));
}

/**
 * Whether the replicate step has ever finished. A run's `results` drop a step's result when the step is undone or the run starts
 * over, so this looks in `found`, which keeps the last result of every step.
 */
function hasEverCaughtUp(run: OperationRun<Move>): boolean {
  return replicate.findResult({ results: run.found }) !== undefined;
}

/** @returns a clause that says why replication cannot continue, if the failure to measure the lag shows that */
function findReplicationObstacle(
  { plan }: OperationRun<Move>,
  lag: Answer<number> | undefined,
): string | undefined {
  if (lag?.state !== "unknown") return undefined;
  const { to } = plan.operation;
  const from = getOppositeSide(to);
  if (isDivergence(lag.error))
    return `the ${to} has changes that the ${from} lacks, such as sessions that expired while nothing replicated`;
  if (lag.error.problems.some(logGapProblem.matches))
    return `the ${from} no longer has the logs that replication needs`;
  return undefined;
}

/** Whether continuing the run would undo it and plan a new move, if its copy were damaged. */
function isReplannedIfCopyDamaged(run: OperationRun<Move>): boolean {
  return !isPastPointOfNoReturn(run) && isReplannedIfReverted(run.plan);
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
