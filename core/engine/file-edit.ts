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

/** For a step that finds its files on the host. */
export interface EditResults {
  /** `where` is `host:path`. */
  readonly diffs: readonly (EditResult & { readonly where: string })[];
}

/** The files that the step has changed in that run. */
export function editsOf(run: Run, step: Step): EditResults["diffs"] {
  const { path }: Partial<EditArgs> = step.args;
  const { diff = [], diffs }: Partial<EditResult & EditResults> = run.results.get(step.id) ?? {};
  const all = diffs ?? [{ where: path === undefined ? step.host : `${step.host}:${path}`, diff }];
  return all.filter((one) => one.diff.length > 0);
}
