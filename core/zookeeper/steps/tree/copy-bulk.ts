/** Copies the whole tree while the clients are still running, so that little is left to copy once they are stopped. */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { createAlwaysApplyObserver } from "../definition/define-step";
import { copyTree } from "../../tree/copy";
import { TreeAclError, TreeStoppedError } from "../../tree/errors";
import { formatTreeProgress } from "../../tree/progress";
import { maskedAclError } from "../../tree/znode-errors";
import { surveyTree } from "../../tree/survey";
import { defineTreeStep, resolveStepTreeCopySpec, treeParams, type TreePart } from "./tree-args";

export function copyBulkStep({ excluded, ...part }: TreePart): Step {
  return copyBulk.step(part, { params: { excluded: [...excluded] } });
}

export const copyBulk = defineTreeStep({
  kind: "tree.copy",
  id: "copy bulk",
  role: "copy",
  params: treeParams,
  /** The counts of `copy-counts.ts`, or the reason why the copy stopped. The result is informational only. */
  result: z.record(z.string(), z.union([z.number(), z.string(), z.array(z.string())]).optional()),
  describe: ({ roots }) => ({
    action: `copy ${roots.join(", ")} while its clients work; ephemerals stay behind`,
  }),
  observe: createAlwaysApplyObserver("copied", "not copied by this process"),
  async apply(context) {
    const { log } = context;
    const { from, to, roots, excluded } = resolveStepTreeCopySpec(context);
    try {
      const { seconds, ...counts } = await copyTree({
        source: from,
        target: to,
        roots,
        options: { excluded, progress: (now) => log(formatTreeProgress(now)) },
      });
      return { ...counts, seconds };
    } catch (error) {
      if (!(error instanceof TreeStoppedError) || error instanceof TreeAclError) throw error;
      // Check the remaining znodes for masked ACLs now, because such an ACL would stop the second copy after the fence.
      const [masked] = (await surveyTree(from, roots, { excluded })).masked;
      if (masked !== undefined) throw maskedAclError(from, masked);
      // Do not fail when a concurrent write interferes. The second copy, after the clients are stopped, copies the rest
      // or reports why it cannot.
      log(`the bulk copy stopped early: ${error.message}`);
      return { stopped: error.message };
    }
  },
});
