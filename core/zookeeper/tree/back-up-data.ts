/** Keeps what the destination has below the roots as a dump beside the journal, because the copy overwrites it. */
import type { Step } from "../../engine/step";
import { defineStep } from "../define-step";
import { dumpTree } from "./dump";
import { isKept, keepDump } from "./keep-dump";
import { surveyTree } from "./survey";
import { treeOf, type TreeArgs } from "./tree-args";

export function backUpDataStep(host: string, args: TreeArgs): Step {
  return backUpData.step({
    host,
    args,
    says: `keep a dump of ${args.roots.join(", ")} as found, beside the journal`,
  });
}

export const backUpData = defineStep<TreeArgs>({
  kind: "tree.setAside",
  id: "set aside what is there",
  async observe({ world, host, args, run, applied }) {
    if (applied) return { done: true, found: "set aside" };
    const { destination, roots } = treeOf(world, args);
    const { znodes } = await surveyTree(destination, roots);
    if (znodes === 0) return { done: true, found: "nothing is there", result: { znodes } };
    const done = await isKept(world, host, dumpOf(run));
    return { done, found: done ? "set aside" : `${znodes} znodes` };
  },
  async apply({ world, host, args, run, say }) {
    const { destination, roots, excluded } = treeOf(world, args);
    const dump = dumpTree(destination, roots, { excluded });
    const kept = await keepDump(world, { host, name: dumpOf(run) }, dump);
    say(`what was there is kept in ${kept.path}`);
    return { ...kept };
  },
});

function dumpOf(run: string): string {
  return `set-aside-${run}`;
}
