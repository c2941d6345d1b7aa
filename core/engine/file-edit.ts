/** The result shared by all steps that edit files, so that a report can show edits without knowing the step kinds. */
import { z } from "zod";
import type { Run } from "./journal";
import type { Step } from "./step";

/** The lines of a unified diff, with secrets masked. */
const diffSchema = z.array(z.string());

/** `where` is `host:path`, and is for display only. */
export const editResultSchema = z.object({
  diffs: z.array(z.object({ where: z.string(), diff: diffSchema })),
});
export type EditResult = z.output<typeof editResultSchema>;

/** Returns the diffs of the files that the step changed during the run. */
export function getFileEdits(run: Run, step: Step): EditResult["diffs"] {
  const diffs = editResultSchema.safeParse(run.results.get(step.id)).data?.diffs ?? [];
  return diffs.filter((edit) => edit.diff.length > 0);
}
