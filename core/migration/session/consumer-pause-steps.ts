/**
 * Says what a finished step means for a consumer's writes, so that `waiting-consumers.ts` can show in the terminal whether any
 * consumer is waiting. A consumer's pause begins in a move, and ends in that move or in the consumer's repointing. Pure.
 *
 * A move affects a consumer in one of three ways:
 * - `paused`: the move stops the consumer, or cuts it off from the data. Its clients wait until it is repointed.
 * - `suspended`: the move stops only the consumer's coordinator, such as Pegasus's meta servers. The other servers go on serving
 *   for some seconds, which is the consumer's *lease* (unrelated to the lease of a frozen ZooKeeper server). If the repointing
 *   brings the coordinator back in time, that renews the lease, and the clients notice nothing.
 * - `reconnecting`: the move forwards the consumer's connections. Its clients wait only until it has reconnected.
 *
 * Each of the other functions recognizes one moment in such a pause:
 *
 * | moment                    | `paused`                | `suspended`                                | `reconnecting`                       |
 * | ------------------------- | ----------------------- | ------------------------------------------ | ------------------------------------ |
 * | the pause begins          | `hasStoppedWrites`      | at the time from `readLeaseEnd`            | `hasStoppedWrites`                   |
 * | the move ends it          |                         |                                            | `hasReconnected`                     |
 * | the repointing ends it    | `hasPassedEndOfPause`   | `hasRenewedLease` or `hasPassedEndOfPause` | `hasFoundWritable`, at the latest    |
 * |                           |                         |                                            | `hasPassedEndOfPause`                |
 * | the move's undo ends it   | `hasUndoneStartOfPause` | `hasUndoneStartOfPause`                    | any undone step                      |
 */
import type { StepEvent } from "../../engine/progress";
import {
  blocksWrites,
  listPhaseSteps,
  stopsWritesAtOnce,
  type Plan,
  type Stage,
  type Step,
} from "../../engine/step";
import { resumesAtCutover, serviceLeaseSchema, writableSchema } from "../../engine/timeline";

/** The events of the steps that a plan has finished, by step id. */
type FinishedSteps = ReadonlyMap<string, StepEvent>;

// The steps of a move.

export function classifyConsumer(move: Plan, consumer: string): "paused" | "suspended" | "reconnecting" {
  // The phase `fence` has the steps that stop consumers before the cutover. A step's role says what it stops: `suspend` only the
  // coordinator, and `fence` the clients' writes.
  const roles = listConsumerSteps(move, "fence", consumer).map(({ role }) => role);
  const stopsOnlyCoordinator = roles.includes("suspend") && !roles.includes("fence");
  if (stopsOnlyCoordinator) return "suspended";

  const isForwardedAndNotStopped = resumesAtCutover({ plan: move }, consumer);
  return isForwardedAndNotStopped ? "reconnecting" : "paused";
}

/**
 * Whether clients are unable to write now that this step has finished. That is so if its stage is the cutover, or stops a
 * consumer's writes. Suspending a coordinator is not enough, because the clients write on until the lease ends.
 */
export function hasStoppedWrites({ plan, step }: StepEvent): boolean {
  return plan.stages.some((stage) => stopsWritesAtOnce(stage) && containsStep(stage, step));
}

/**
 * Whether an undo, which goes through the stages backwards, has reached the stage with which the pause began. That is the first
 * stage that stops writes or suspends a coordinator.
 * @param event that of an undone step
 */
export function hasUndoneStartOfPause({ plan, step }: StepEvent): boolean {
  const firstStage = plan.stages.find(blocksWrites);
  return firstStage !== undefined && containsStep(firstStage, step);
}

/** If the step has stopped this consumer's coordinator, returns when the lease ends, in milliseconds since the epoch. */
export function readLeaseEnd(event: StepEvent, consumer: string): number | undefined {
  const servesUntil = readLeaseResult(event)?.servesUntil;
  if (servesUntil === undefined || event.step.params["consumer"] !== consumer) return undefined;
  return Date.parse(servesUntil);
}

/**
 * Whether a forwarded consumer writes again. Its steps in the move's clean-up are checks that wait for that. A consumer
 * without such checks always counts as reconnected, because no step would ever end its wait.
 */
export function hasReconnected(move: Plan, consumer: string, finishedSteps: FinishedSteps): boolean {
  const checks = listConsumerSteps(move, "clean up", consumer);
  return checks.every(({ id }) => hasFoundWritable(finishedSteps.get(id)));
}

// The steps of a repointing.

/** Whether the step has started the consumer's coordinator again. */
export function hasRenewedLease(event: StepEvent): boolean {
  return readLeaseResult(event)?.renewsLease === true;
}

/** Whether the repointing has finished the last stage in which the consumer's clients cannot write. */
export function hasPassedEndOfPause(
  { plan: { stages }, step }: StepEvent,
  finishedSteps: FinishedSteps,
): boolean {
  const lastIndex = findLastStageOfPause(stages);
  // A step on a host that is down never finishes, so its stage is also over once a step of a later stage has finished.
  const laterStages = stages.slice(lastIndex + 1);
  if (laterStages.some((stage) => containsStep(stage, step))) return true;
  return stages[lastIndex]?.steps.every(({ id }) => finishedSteps.has(id)) === true;
}

/** Returns the index of the repointing's stage after which the consumer's clients can write. */
function findLastStageOfPause(stages: readonly Stage[]): number {
  // 1. If the driver has a phase `release`, it is the last stage of that.
  const releaseIndex = stages.findLastIndex(({ phase }) => phase === "release");
  if (releaseIndex !== -1) return releaseIndex;

  // 2. Otherwise it is the first verification after the last restart of a server, or rebuild of the consumer's znodes.
  // Clients can write during any later checks, such as the canary.
  const restartIndex = stages.findLastIndex(
    (stage) => hasRole(stage, "restart") || hasRole(stage, "rebuild"),
  );
  const verificationIndex = stages.findIndex(
    (stage, index) => index > restartIndex && hasRole(stage, "verify"),
  );
  if (verificationIndex !== -1) return verificationIndex;

  // 3. Without a verification, the pause lasts until the end.
  return stages.length - 1;
}

// For both kinds of run.

/** Whether the step is a consumer's health check that has seen it accept writes. The results of other steps lack that time. */
export function hasFoundWritable(event: StepEvent | undefined): boolean {
  return writableSchema.safeParse(event?.result).data?.writableAt !== undefined;
}

/** Only the steps that stop or start a coordinator have these fields in their results. */
function readLeaseResult({ result }: StepEvent) {
  return serviceLeaseSchema.safeParse(result).data;
}

function hasRole({ steps }: Stage, role: Step["role"]): boolean {
  return steps.some((step) => step.role === role);
}

function listConsumerSteps(plan: Plan, phase: Stage["phase"], consumer: string): Step[] {
  return listPhaseSteps(plan, phase).filter(({ params }) => params["consumer"] === consumer);
}

function containsStep({ steps }: Stage, { id }: Step): boolean {
  return steps.some((step) => step.id === id);
}
