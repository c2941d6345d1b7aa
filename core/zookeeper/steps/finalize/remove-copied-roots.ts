/**
 * When a migration with the strategy `tree` is finalized, this step dumps the copied subtrees (the _roots_) on the
 * source to a file, and deletes them there. A client with a forgotten configuration then cannot work on outdated data.
 * The source keeps serving its other clients.
 *
 * The dump is stored on a host of the target, because the source is never contacted again.
 */
import { z } from "zod";
import { Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { formatServers } from "../../server/ensemble";
import { dumpTree, removeTree, surveyTree } from "../../tree";
import { zxidParam, type StepContextFor } from "../definition/define-step";
import { defineTreeStep } from "../tree/define-tree-step";
import { saveDump } from "../tree/save-dump";
import { checkRootsRemovable, findServingTrees, type CopiedRoots } from "./removable-roots";

const params = z.object({
  /** The source's last transaction that the copy has. If it is unknown, no znode counts as copied. */
  copiedZxid: zxidParam.optional(),
});

type Context = StepContextFor<typeof params, CopiedRoots>;

export function removeCopiedRootsStep(copied: CopiedRoots, copiedZxid: string | undefined): Step {
  return removeCopiedRoots.step(copied, { params: { copiedZxid }, pointOfNoReturn: true });
}

export const removeCopiedRoots = defineTreeStep({
  kind: "tree.removeCopiedRoots",
  id: "remove copied roots",
  role: "cleanup",
  params,
  /** `dump` is `host:path`. Empty if the source had none of the roots. */
  result: z.object({ dump: z.string(), sha256: z.string(), removed: z.number() }).partial(),
  describe: ({ roots, from }) => ({
    action: `dump ${roots.join(", ")} of ${formatServers(from)} beside the journal, and delete it there`,
  }),
  async observe({ runtime, from, to, roots }) {
    const { source } = await findServingTrees(runtime, { from, to, roots });
    const { znodes } = await surveyTree(source, roots);
    return { done: znodes === 0, found: `${znodes} znodes` };
  },
  apply: dumpAndRemove,
});

async function dumpAndRemove({ runtime, run, from, to, roots, params: { copiedZxid } }: Context) {
  // The preflight has made this check already, and has also ruled out that a root was created anew on the target. It is
  // repeated because a client may have returned to the source since.
  const problems = await checkRootsRemovable(runtime, { from, to, roots }, { copiedZxid });
  if (problems.length > 0) throw new Refusal(problems);

  const { source, targetHost } = await findServingTrees(runtime, { from, to, roots });
  const { path, sha256 } = await saveDump(
    runtime,
    { host: targetHost, name: `source-roots-${run}` },
    dumpTree(source, roots),
  );
  // Only znodes that are unchanged since the copy are deleted, so whatever is deleted is also in the dump.
  const removed = await removeTree(source, roots, BigInt(copiedZxid ?? 0));
  return { dump: `${targetHost.name}:${path}`, sha256, removed };
}
