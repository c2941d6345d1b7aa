/**
 * The form in which a plan is journaled. Stored steps contain only names, and the reader regenerates their texts from
 * the current arguments. A journal therefore holds no commands and cannot disguise one step as another.
 */
import type { Operation } from "./operation";
import type { Plan, Stage, Step, Texts } from "./step";

/** Raise this when a release changes a stored name or shape. Journals in any other format are refused. */
export const FORMAT = 3;

export interface StoredStep extends Omit<Step, keyof Texts> {
  /** Whether the step was planned with an undo. */
  readonly hasUndo?: true;
}

export interface StoredPlan extends Omit<Plan, "stages"> {
  readonly stages: readonly (Omit<Stage, "steps"> & { readonly steps: readonly StoredStep[] })[];
}

/** @returns undefined for a step that does not fit its kind or the arguments */
export type Describe = (step: StoredStep, operation: Operation) => Texts | undefined;

export function toStored(plan: Plan): StoredPlan {
  const store = ({
    role: _role,
    description: _description,
    brief: _brief,
    verifies: _verifies,
    undo,
    ...step
  }: Step) => (undo === undefined ? step : { ...step, hasUndo: true as const });
  return { ...plan, stages: plan.stages.map((stage) => ({ ...stage, steps: stage.steps.map(store) })) };
}

/** Sanitizes text from a journal, because a control character could hide what follows it in a terminal. */
export function printable(text: string): string {
  return text.replace(/\p{C}/gu, " ");
}

/** A step that cannot be described is shown by its id and its kind. */
export function fromStored(plan: StoredPlan, describe?: Describe): Plan {
  const read = ({ hasUndo, ...step }: StoredStep): Step => {
    const named = printable(`${step.id} [${step.kind}]`);
    const { undo = `undo ${named}`, ...texts } = describe?.(step, plan.operation) ?? { description: named };
    return { ...step, ...texts, ...(hasUndo && { undo }) };
  };
  return {
    ...plan,
    title: printable(plan.title),
    stages: plan.stages.map((stage) => ({ ...stage, steps: stage.steps.map(read) })),
  };
}
