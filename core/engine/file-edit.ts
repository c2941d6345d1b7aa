/** What all steps that edit a file have in common, so that a report can show the edit without knowing their kinds. */
import type { Run } from "./journal";
import type { Step } from "./step";

export interface EditArgs {
  readonly path: string;
}

export interface EditResult {
  /** The lines of a unified diff, with secrets masked. */
  readonly diff: readonly string[];
}

/** What the step has edited in that run. Undefined if it has changed no file. */
export function editOf(run: Run, step: Step): (EditArgs & EditResult) | undefined {
  const { path }: Partial<EditArgs> = step.args;
  const { diff = [] }: Partial<EditResult> = run.results.get(step.id) ?? {};
  return path !== undefined && diff.length > 0 ? { path, diff } : undefined;
}
