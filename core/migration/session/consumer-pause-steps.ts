/**
 * Tells `waiting-consumers.ts` what a finished step of a move or a repointing means for a consumer's writes. Pure.
 *
 * A move stops a consumer in its phase `fence`, where a step's *role* says how hard that is. After a step with the role `fence`,
 * the consumer's clients cannot write. After a step with the role `suspend`, they can write until the consumer's lease ends.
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

/** Says how the move affects the consumer. The table in `waiting-consumers.ts` describes the three cases. */
export function classifyConsumer(move: Plan, consumer: string): "paused" | "suspended" | "reconnecting" {
  const roles = listConsumerSteps(move, "fence", consumer).map(({ role }) => role);
  if (roles.includes("suspend") && !roles.includes("fence")) return "suspended";
  return resumesAtCutover({ plan: move }, consumer) ? "reconnecting" : "paused";
}

/** Whether the step belongs to a stage that stops writes at once. A stage that only suspends a consumer does not. */
export function stopsWrites({ plan, step }: StepEvent): boolean {
  return plan.stages.some((stage) => stopsWritesAtOnce(stage) && containsStep(stage, step));
}

/** Whether the step belongs to the first stage that stops writes or suspends a consumer. */
export function isInFirstStageOfPause({ plan, step }: StepEvent): boolean {
  const firstStage = plan.stages.find(blocksWrites);
  return firstStage !== undefined && containsStep(firstStage, step);
}

/** If the step has suspended this consumer, returns when its lease ends, in milliseconds since the epoch. */
export function readLeaseEnd({ step, result }: StepEvent, consumer: string): number | undefined {
  const servesUntil = serviceLeaseSchema.safeParse(result).data?.servesUntil;
  if (servesUntil === undefined || step.params["consumer"] !== consumer) return undefined;
  return Date.parse(servesUntil);
}

export function hasRenewedLease({ result }: StepEvent): boolean {
  return serviceLeaseSchema.safeParse(result).data?.renewsLease === true;
}

/**
 * Whether a forwarded consumer writes again. Its steps in the move's clean-up are checks that wait for that. A consumer
 * without such checks always counts as reconnected, because no step would ever end its wait.
 */
export function hasReconnected(move: Plan, consumer: string, finishedSteps: FinishedSteps): boolean {
  const checks = listConsumerSteps(move, "clean up", consumer);
  return checks.every(({ id }) => hasFoundWritable(finishedSteps.get(id)));
}

export function hasFoundWritable(event: StepEvent | undefined): boolean {
  return writableSchema.safeParse(event?.result).data?.writableAt !== undefined;
}

/** Whether a repointing has finished the last stage in which the consumer's clients cannot write. */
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

/**
 * Returns the index of a repointing's stage that resumes the writers or, if none were paused, that first verifies the restarted
 * servers. Clients can write during the later checks, such as the canary.
 */
function findLastStageOfPause(stages: readonly Stage[]): number {
  const releaseIndex = stages.findLastIndex(({ phase }) => phase === "release");
  if (releaseIndex !== -1) return releaseIndex;
  const restartIndex = stages.findLastIndex(({ steps }) =>
    steps.some(({ role }) => role === "restart" || role === "rebuild"),
  );
  const verificationIndex = stages.findIndex(
    ({ steps }, index) => index > restartIndex && steps.some(({ role }) => role === "verify"),
  );
  return verificationIndex === -1 ? stages.length - 1 : verificationIndex;
}

function listConsumerSteps(plan: Plan, phase: Stage["phase"], consumer: string): Step[] {
  return listPhaseSteps(plan, phase).filter(({ params }) => params["consumer"] === consumer);
}

function containsStep({ steps }: Stage, { id }: Step): boolean {
  return steps.some((step) => step.id === id);
}
