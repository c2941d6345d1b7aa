/**
 * Helpers for the `observe` of a step that does not ask its host whether it is done. The engine calls `observe` before
 * `apply`, and skips the step if it is done. It calls `observe` again right after `apply`, and only then is `applied` true.
 */
import type { Observation } from "../../../engine/step";
import type { StepContext } from "./step-types";

/**
 * Creates the `observe` of a step that leaves no trace on its host. Such a step counts as done only right after this
 * process has applied it, so a resumed run applies it again.
 * @param done the text that messages show once the step is applied, such as `armed`
 * @param notYet the text before that, such as `not armed yet`
 */
export function createAlwaysApplyObserver(done: string, notYet: string) {
  return async ({ applied }: { readonly applied: boolean }): Promise<Observation<never>> => ({
    done: applied,
    found: applied ? done : notYet,
  });
}

/**
 * Whether this is the observation before `apply`, of a step that the run has not completed earlier. An idempotent step can
 * then return {@link NOT_APPLIED_YET} without asking its host, which saves a round trip in the write pause.
 */
export function isAboutToApply(context: Pick<StepContext<unknown>, "applied" | "has" | "step">): boolean {
  const { applied, has: hasResultInJournal, step } = context;
  return !applied && !hasResultInJournal(step.id);
}

export const NOT_APPLIED_YET: Observation<never> = { done: false, found: "not run by this process" };
