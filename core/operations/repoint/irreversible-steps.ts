/**
 * Some steps of a repointing change the consumer's data for good, and are marked as a point of no return. This file tells from the
 * journal whether such a step may have had its effect. Pure.
 */
import type { MigrationError } from "../../engine/errors";
import { StepFailed, StepHadNoEffect } from "../../engine/execute";
import type { Run } from "../../engine/journal";
import { listSteps, type Step } from "../../engine/step";

/** @param failure the error with which the last of the repointings has just failed */
export function mayHaveIrreversibleEffect(repointings: readonly Run[], failure: MigrationError): boolean {
  let attemptCount = 0;
  for (const repointing of repointings) attemptCount += countIrreversibleAttempts(repointing);
  if (!findStepWithoutEffect(failure)) return attemptCount > 0;

  // The attempt that has just failed is known to be harmless, so the journal should show exactly that one. A second attempt, even at
  // the same step, may have had an effect. And with no attempt at all, the journal would contradict the failure.
  return attemptCount !== 1;
}

/** @returns the step that has failed, if it is known to have changed nothing */
export function findStepWithoutEffect(failure: MigrationError): Step | undefined {
  if (failure instanceof StepFailed && failure.cause instanceof StepHadNoEffect) return failure.failed;
  return undefined;
}

/**
 * Counts how often the run has begun a point of no return. The journal has an entry `intent` before each attempt at a step. If an
 * attempt is known to have had no effect, an entry `undone` may follow, and that attempt does not count.
 */
function countIrreversibleAttempts({ plan, entries }: Run): number {
  const irreversibleIds = listSteps(plan)
    .filter(({ pointOfNoReturn }) => pointOfNoReturn)
    .map(({ id }) => id);
  const attemptedIds: string[] = [];
  for (const entry of entries) {
    const beginsAttempt = entry.event === "intent" && irreversibleIds.includes(entry.step);
    if (beginsAttempt) attemptedIds.push(entry.step);
    const cancelsLastAttempt = entry.event === "undone" && entry.step === attemptedIds.at(-1);
    if (cancelsLastAttempt) attemptedIds.pop();
  }
  return attemptedIds.length;
}
