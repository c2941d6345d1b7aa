/**
 * Reads from the journal's runs how far the consumers were repointed, for `history.ts`. A repointing is the run that gives one
 * consumer the addresses of the other ensemble. Past its point of no return, it may already have restarted the consumer
 * there, even if it has not finished. Pure.
 */
import type { ConsumerPlacement } from "../../consumers/driver";
import { isPastPointOfNoReturn } from "../../engine/execute";
import type { Run } from "../../engine/journal";
import type { Repointing } from "../../engine/operation";
import { readConsumerState } from "./consumer-state";
import { isDone, isRepointing, type OperationRun } from "./operation-run";

/** Determines which side a consumer uses, and which side it may use because of an unfinished repointing. */
export function readPlacement(runs: readonly Run[], consumer: string): ConsumerPlacement {
  let placement: ConsumerPlacement = { on: "source" };
  for (const run of listRepointingsOf(runs, consumer)) {
    const { to } = run.plan.operation;
    if (isDone(run)) placement = { on: to };
    else if (isPastPointOfNoReturn(run)) placement = { on: placement.on, perhapsOn: to };
  }
  return placement;
}

/** Ignores the repointings that were undone. */
export function findLastRepointingOf(
  runs: readonly Run[],
  consumer: string,
): OperationRun<Repointing> | undefined {
  return listRepointingsOf(runs, consumer).findLast(({ outcome }) => outcome !== "undone");
}

/** Lists the repointings to the target that have stopped before their point of no return, latest first. */
export function listInterruptedRepointings(runs: readonly Run[]): Run[] {
  return listRepointingsToTarget(runs)
    .filter((run) => run.outcome === undefined && !isPastPointOfNoReturn(run))
    .reverse();
}

/** Whether one of the runs has started a consumer on the target, or may have. */
export function mayConsumerUseTarget(runs: readonly Run[]): boolean {
  return listRepointingsToTarget(runs).some((run) => isDone(run) || isPastPointOfNoReturn(run));
}

/** Names the consumers that have had a repointing at any time, and that are not settled on the active side now. */
export function listUnsettledRepointedConsumers(runs: readonly Run[]): string[] {
  const names = runs.filter(isRepointing).map(({ plan }) => plan.operation.consumer);
  return [...new Set(names)].filter((name) => readConsumerState(runs, name) !== "settled");
}

function listRepointingsOf(runs: readonly Run[], consumer: string): OperationRun<Repointing>[] {
  return runs.filter(isRepointing).filter(({ plan }) => plan.operation.consumer === consumer);
}

function listRepointingsToTarget(runs: readonly Run[]): OperationRun<Repointing>[] {
  return runs.filter(isRepointing).filter(({ plan }) => plan.operation.to === "target");
}
