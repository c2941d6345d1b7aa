/** Removes a copy's receipts (`own-writes.ts`) before any consumer sees them. The journal has the verified copy by then. */
import { z } from "zod";
import { ask } from "../../../engine/ask";
import type { Step } from "../../../engine/step";
import type { Namespace } from "../../tree/namespace";
import { getReceiptsPath } from "../../tree/own-writes";
import { withTreeReader } from "../../tree/read";
import { removeSubtrees } from "../../tree/remove";
import { withTreeWriter } from "../../tree/write";
import { createAlwaysApplyObserver } from "../definition/define-step";
import { defineTreeStep, type TreeStepSubject } from "./define-tree-step";
import { openNamespace } from "./tree-clients";

export function removeReceiptsStep({ from, to, roots }: TreeStepSubject): Step {
  return removeReceipts.step({ from, to, roots }, { params: {} });
}

export const removeReceipts = defineTreeStep({
  kind: "tree.removeReceipts",
  id: "remove receipts",
  role: "prepare",
  params: z.object({}),
  describe: () => ({ action: "delete the znodes in which the copy has recorded its writes" }),
  observe: createAlwaysApplyObserver("deleted", "not deleted yet"),
  async apply({ runtime, to, roots, warn }) {
    const destination = openNamespace(runtime, to);
    const paths = roots.map((root) => getReceiptsPath(destination, root));
    // The consumers are waiting, and a few empty znodes are no reason to undo a verified copy.
    const removal = await ask(deleteDirectories(destination, paths));
    if (removal.state === "unknown")
      warn(
        `${paths.join(", ")} could not be deleted on the ${to.side} (${removal.reason}). Delete that with zkCli.sh`,
      );
  },
});

function deleteDirectories(namespace: Namespace, paths: readonly string[]): Promise<number> {
  return withTreeReader(namespace, 1, (reader) =>
    withTreeWriter(namespace, 1, (writer) => removeSubtrees({ reader, writer }, paths)),
  );
}
