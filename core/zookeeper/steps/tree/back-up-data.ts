/** Dumps the destination's znodes below the roots to a file next to the journal, because the copy overwrites them. */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { dumpTree } from "../../tree/dump";
import { surveyTree } from "../../tree/survey";
import { defineTreeStep, resolveStepTreeCopySpec, treeParams } from "./define-tree-step";
import { hasSavedDump, saveDump } from "./save-dump";
import type { TreePart } from "./tree-clients";

export function backUpDataStep({ excluded, ...part }: TreePart): Step {
  return backUpData.step(part, { params: { excluded: [...excluded] } });
}

export const backUpData = defineTreeStep({
  kind: "tree.backUpData",
  id: "back up tree",
  role: "prepare",
  params: treeParams,
  result: z.object({ znodes: z.number(), path: z.string(), bytes: z.number(), sha256: z.string() }).partial(),
  describe: ({ roots }) => ({ action: `back up ${roots.join(", ")} to a dump beside the journal` }),
  async observe(context) {
    const { runtime, host, run, applied } = context;
    if (applied) return { done: true, found: "backed up" };
    const { to, roots } = resolveStepTreeCopySpec(context);
    const { znodes } = await surveyTree(to, roots);
    if (znodes === 0) return { done: true, found: "nothing is there", result: { znodes } };
    const done = await hasSavedDump(runtime, host, getDumpName(run));
    return { done, found: done ? "backed up" : `${znodes} znodes` };
  },
  async apply(context) {
    const { runtime, host, run, log } = context;
    const { to, roots, isExcluded } = resolveStepTreeCopySpec(context);
    const dump = dumpTree(to, roots, { excluded: isExcluded });
    const kept = await saveDump(runtime, { host, name: getDumpName(run) }, dump);
    log(`the old znodes are in ${kept.path}`);
    return { ...kept };
  },
});

function getDumpName(run: string): string {
  return `set-aside-${run}`;
}
