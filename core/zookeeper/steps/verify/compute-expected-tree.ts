/**
 * Computes the tree that the servers must hold from the files that they received. This runs while the servers load the
 * same files, so the verification does not lengthen the write pause.
 */
import type { z } from "zod";
import type { Step } from "../../../engine/step";
import { computeExpectedTree } from "../../protocol/files/expected-tree";
import { getDataFilePath } from "../../server/data/data-directory";
import { getChildCounter } from "../../server/ensemble";
import { createAlwaysApplyObserver, defineServerStep, zxidParam } from "../definition/define-step";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { treeSumsSchema } from "../definition/params";
import { seed } from "../seed/seed";
import { tail } from "../tail/tail";

export const expectedTreeSchema = treeSumsSchema.extend({ zxid: zxidParam });

export type ExpectedTree = z.output<typeof expectedTreeSchema>;

/**
 * Plans the computation of the expected tree. Reads the files of the first server only, because all servers have the
 * same files.
 */
export function computeExpectedTreeStep({ to }: MoveArgs, { reachableTo: [first = ""] }: MoveFacts): Step {
  return computeExpectedTreeDefinition.step({ server: to.server(first) }, { params: {} });
}

export const computeExpectedTreeDefinition = defineServerStep({
  kind: "zk.computeExpectedTree",
  id: "expected tree",
  role: "check",
  preview: { name: "verifying the copied data", runs: "never" },
  result: expectedTreeSchema,
  describe: () => ({ action: "compute from the files what each server must hold" }),
  observe: createAlwaysApplyObserver("computed", "not computed yet"),
  async apply({ server: { host, ensemble }, result }) {
    const { name, lastZxid: zxid, znodes, digest, aclDigest } = result(seed);
    const { log, zxid: end } = result(tail);
    if (log === undefined) return { znodes, digest, aclDigest, zxid };
    const toFileSource = (path: string) => ({
      file: `${host.name}:${path}`,
      open: async () => (await host.readStream(path)) as AsyncIterable<Buffer>,
    });
    const { lastZxid, ...sums } = await computeExpectedTree(
      toFileSource(getDataFilePath(ensemble.dataDir, name)),
      { znodes, digest, aclDigest, childCounter: getChildCounter(ensemble) },
      toFileSource(getDataFilePath(ensemble.dataLogDir, log)),
    );
    if (lastZxid?.toString() !== end) {
      throw new Error(`${host.name}: the log ends at ${lastZxid}, not at ${end} as it was written`);
    }
    return { ...sums, zxid: end };
  },
});
