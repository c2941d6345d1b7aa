/** Points in a run at which a test injects a fault. They identify steps by kind or id, never by description. */
import type { StepEvent } from "../../../core/engine/progress";
import type { Step } from "../../../core/engine/step";

export interface RunPoint {
  /** Describes the point in error messages. */
  readonly name: string;
  isAt(event: Omit<StepEvent, "seconds">): boolean;
}

interface StepFilter {
  readonly host?: string;
}

/**
 * Returns the point just after a matching step.
 * @param name a step kind (`zk.stop`), a step id, or the first words of an id (`stop meta`)
 */
export function afterStep(name: string, { host }: StepFilter = {}): RunPoint {
  const isMatchingStep = (step: Step) =>
    (step.kind === name || `${step.id} `.startsWith(`${name} `)) && (host ?? step.host) === step.host;
  return { name: `after ${name}`, isAt: ({ step, state }) => state !== "undone" && isMatchingStep(step) };
}

/** The first point between steps at which the abandoned ensemble is frozen. In a live move, it is pinned by then. */
export const FROZEN: RunPoint = {
  name: "after the freeze",
  isAt: (event) => ["zk.freeze", "zk.cutover"].some((kind) => afterStep(kind).isAt(event)),
};
