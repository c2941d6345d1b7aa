/** What all steps that edit files return, so that a report can show the edits without knowing their kinds. */
import { z } from "zod";
import type { Run } from "./journal";
import type { Step } from "./step";

/** The lines of a unified diff, with secrets masked. */
const diff = z.array(z.string());

/** `where` is `host:path`. It is only shown. */
export const editResultSchema = z.object({ diffs: z.array(z.object({ where: z.string(), diff })) });
export type EditResult = z.output<typeof editResultSchema>;

/** The files that the step has changed in that run. */
export function editsOf(run: Run, step: Step): EditResult["diffs"] {
  const diffs = editResultSchema.safeParse(run.results.get(step.id)).data?.diffs ?? [];
  return diffs.filter((edit) => edit.diff.length > 0);
}
