/**
 * Finds in the journal when a run stopped writes, and when they worked again.
 *
 * A move can stop writes in two ways. It may _fence_ a consumer, which stops that consumer's writers until its repointing
 * releases them. And a live or snapshot move freezes ZooKeeper itself. Its commit records from when to when ZooKeeper was
 * unavailable, as the _client pause_.
 */
import type { Run } from "../journal";
import { blocksWrites, listPhaseSteps, listSteps, type Step } from "../step";
import { buildTimeline } from "./phases";
import { findClientPause, findLatestTime, mergeObservations, readWritable } from "./step-results";

/**
 * Returns when a move began to pause writes, or undefined if it has not got that far.
 * @param consumer asks for this consumer's writes, so that the fences of other consumers are ignored. That applies only to a
 * move that has recorded a client pause. @default anybody's writes
 */
export function findWritesPausedTime(move: Run, consumer?: string): string | undefined {
  const clientPause = findClientPause(move);
  // The move has not committed yet, or its strategy has no commit.
  if (!clientPause) return findFirstIntentTime(move, listWriteBlockingSteps(move));
  // Consumers are fenced before ZooKeeper is frozen.
  return findFirstIntentTime(move, listConsumerFences(move, consumer)) ?? clientPause.from;
}

function listWriteBlockingSteps({ plan }: Run): Step[] {
  return listSteps({ stages: plan.stages.filter(blocksWrites) });
}

/** Lists the steps that fence the given consumer, or any consumer if none is given. */
function listConsumerFences({ plan }: Run, consumer: string | undefined): Step[] {
  const fences = listPhaseSteps(plan, "fence").filter(({ params }) => params["consumer"] !== undefined);
  if (consumer === undefined) return fences;
  return fences.filter(({ params }) => params["consumer"] === consumer);
}

/** Returns when the first of these steps began. */
function findFirstIntentTime({ entries }: Run, steps: readonly Step[]): string | undefined {
  const stepIds = new Set(steps.map(({ id }) => id));
  return entries.find((entry) => entry.event === "intent" && stepIds.has(entry.step))?.at;
}

/** Returns when writes worked again, from the best evidence that a move or a repointing has. Undefined before its first step. */
export function findWritesResumedTime(run: Run): string | undefined {
  // Writers do not wait for the `clean up` phase.
  const phases = buildTimeline(run).filter(({ phase }) => phase !== "clean up");
  const evidenceBestFirst = [
    // A repointing has released the writers that were paused.
    phases.find(({ phase }) => phase === "release")?.to,
    // A move has committed, and ZooKeeper is available again.
    findClientPause(run)?.to,
    // Steps have polled the consumer's servers, and found the last of them writable.
    mergeObservations(run.entries.map(readWritable)).writableAt,
    // A repointing has restarted a consumer whose writes it cannot observe.
    findLastConsumerRestartTime(run),
    // The run's last step. This may overstate the pause, because it includes final checks such as the canary.
    findLatestTime(phases.map(({ to }) => to)),
  ];
  return evidenceBestFirst.find((time) => time !== undefined);
}

function findLastConsumerRestartTime({ plan, entries }: Run): string | undefined {
  if (plan.operation.kind !== "repoint") return undefined;
  const restarts = listSteps(plan).filter(({ role }) => role === "restart");
  const restartIds = new Set(restarts.map(({ id }) => id));
  return entries.findLast((entry) => entry.event === "done" && restartIds.has(entry.step))?.at;
}
