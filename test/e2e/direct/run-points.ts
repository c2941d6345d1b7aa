/** Points in a run at which a test injects a fault. They identify steps by kind or id, never by description. */
import type { StepEvent } from "../../../core/engine/progress";
import { listSteps, type Phase, type Step } from "../../../core/engine/step";

export interface RunPoint {
  /** Describes the point in error messages. */
  readonly name: string;
  isAt(event: Omit<StepEvent, "seconds">): boolean;
}

interface StepFilter {
  readonly host?: string;
  readonly phase?: Phase;
  /** Matches only the last such step of the plan. */
  readonly last?: boolean;
}

/**
 * Returns the point just after a matching step.
 * @param name a step kind (`zk.stop`), a step id, or the first words of an id (`stop meta`)
 */
export function afterStep(name: string, { host, phase, last = false }: StepFilter = {}): RunPoint {
  const isMatchingStep = (step: Step) =>
    (step.kind === name || `${step.id} `.startsWith(`${name} `)) && (host ?? step.host) === step.host;
  return {
    name: `after ${name}`,
    isAt({ step, state, plan }) {
      const stages = plan.stages.filter((stage) => (phase ?? stage.phase) === stage.phase);
      const matchingSteps = stages.flatMap(({ steps }) => steps.filter(isMatchingStep));
      return state !== "undone" && matchingSteps.slice(last ? -1 : 0).some(({ id }) => id === step.id);
    },
  };
}

export const FIRST_STEP: RunPoint = {
  name: "after its first step",
  isAt: ({ step, state, plan }) => state !== "undone" && step.id === listSteps(plan)[0]?.id,
};
/** The point at which the watchdogs run, and the freeze comes next. */
export const ARMED = afterStep("zk.arm", { last: true });
/** The first point between steps at which the abandoned ensemble is frozen. In a live move, it is pinned by then. */
export const FROZEN: RunPoint = {
  name: "after the freeze",
  isAt: (event) => ["zk.freeze", "zk.cutover"].some((kind) => afterStep(kind).isAt(event)),
};
/** The primary is the last meta server to be stopped. */
export const PRIMARY_META_STOPPED = afterStep("stop meta", { last: true });
