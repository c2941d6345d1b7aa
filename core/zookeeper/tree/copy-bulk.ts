/** Copies everything once while the clients still work, so that little is left to copy once they are stopped. */
import type { Step } from "../../engine/step";
import { defineStep, runsOnce } from "../define-step";
import { copyTree } from "./copy";
import { StoppedByAcl, TreeStopped } from "./errors";
import { formatProgress } from "./progress";
import { refuseMasked } from "./refuse";
import { surveyTree } from "./survey";
import { treeOf, type TreeArgs } from "./tree-args";

export function copyBulkStep(host: string, args: TreeArgs): Step {
  return copyBulk.step({
    host,
    args,
    says: `copy ${args.roots.join(", ")} while its clients work; ephemerals stay behind`,
  });
}

export const copyBulk = defineStep<TreeArgs>({
  kind: "tree.copy",
  id: "copy the bulk",
  observe: runsOnce("copied", "not copied by this process"),
  async apply({ world, args, say }) {
    const { origin, destination, roots, excluded } = treeOf(world, args);
    try {
      const { seconds, ...counts } = await copyTree({
        source: origin,
        target: destination,
        roots,
        options: { excluded, progress: (now) => say(formatProgress(now)) },
      });
      return { ...counts, seconds };
    } catch (error) {
      if (!(error instanceof TreeStopped) || error instanceof StoppedByAcl) throw error;
      // What was not reached may hold an ACL that would stop the second copy, after the fence.
      const [masked] = (await surveyTree(origin, roots, { excluded })).masked;
      if (masked !== undefined) throw refuseMasked(origin, masked);
      // A client that still writes got in the way. The copy after the stop does the rest, or says why it cannot.
      say(`the bulk copy stopped early: ${error.message}`);
      return { stopped: error.message };
    }
  },
});
