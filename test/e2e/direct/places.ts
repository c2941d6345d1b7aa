/** Points in a run at which a test injects a fault. They identify steps by kind or id, never by description. */
import type { StepEvent } from "../../../core/engine/progress";
import { stepsOf, type Phase, type Step } from "../../../core/engine/step";

export interface Place {
  /** Describes the point in error messages. */
  readonly name: string;
  isAt(event: Omit<StepEvent, "seconds">): boolean;
}

interface Narrowed {
  readonly host?: string;
  readonly phase?: Phase;
  /** Matches only the last such step of the plan. */
  readonly last?: boolean;
}

/**
 * Returns the point just after a matching step.
 * @param name a step kind (`zk.stop`), a step id, or the first words of an id (`stop meta`)
 */
export function after(name: string, { host, phase, last = false }: Narrowed = {}): Place {
  const fits = (step: Step) =>
    (step.kind === name || `${step.id} `.startsWith(`${name} `)) && (host ?? step.host) === step.host;
  return {
    name: `after ${name}`,
    isAt({ step, state, plan }) {
      const stages = plan.stages.filter((stage) => (phase ?? stage.phase) === stage.phase);
      const fitting = stages.flatMap(({ steps }) => steps.filter(fits));
      return state !== "undone" && fitting.slice(last ? -1 : 0).some(({ id }) => id === step.id);
    },
  };
}

export const FIRST_STEP: Place = {
  name: "after its first step",
  isAt: ({ step, state, plan }) => state !== "undone" && step.id === stepsOf(plan)[0]?.id,
};
/** The followers are stopped first, and the leader last. */
export const FOLLOWER_STOPPED = after("zk.stop", { phase: "fence" });
export const LEADER_STOPPED = after("zk.stop", { phase: "fence", last: true });
/** The point at which the last writes have reached the destination, with either strategy. */
export const LAST_WRITES = after("tail");
/** The backup metas are stopped first, and the primary last. */
export const BACKUP_META_STOPPED = after("stop meta");
export const PRIMARY_META_STOPPED = after("stop meta", { last: true });
