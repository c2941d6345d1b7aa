/** Lets one function read the results of earlier steps both inside a running step and from a run in the journal. */
import type { Run } from "../../../engine/journal";
import type { StepContext } from "./step-types";

/** Returns the result of the given step, or undefined if it has none. Inside a step, this is `context.resultIfAny`. */
export type ResultReader = StepContext<never>["resultIfAny"];

/** Creates a reader of the last result of each step of the run, even if the step has been undone since. */
export function toResultReader({ found: results }: Pick<Run, "found">): ResultReader {
  return (step) => step.findResult({ results });
}
