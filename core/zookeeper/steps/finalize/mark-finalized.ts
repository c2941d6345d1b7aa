/**
 * Records on a target host that the migration is finalized and can no longer be rolled back. `pulumi destroy` then
 * removes the resources without touching any host, even if Pulumi's state was lost.
 */
import type { Step } from "../../../engine/step";
import { getFinalizedMarkFile, writeFinalizedMark } from "../../../journal/finalized-marks";
import { getEnsembleId } from "../../config/args";
import type { Server } from "../../server/ensemble";
import { defineServerStep } from "../definition/define-step";
import type { Arguments } from "../definition/runtime";

export function markFinalizedStep(server: Server): Step {
  return markFinalized.step({ server }, { id: `mark ${server.name}`, params: {}, pointOfNoReturn: true });
}

export const markFinalized = defineServerStep({
  kind: "zk.finalize",
  role: "cleanup",
  describe: () => ({ action: "mark the rollback as closed" }),
  async observe({ runtime, host }) {
    const done = (await host.readFile(getMarkFile(runtime))) !== undefined;
    return { done, found: done ? "marked" : "not marked" };
  },
  apply: ({ runtime, host }) => writeFinalizedMark(host, getMarkFile(runtime), runtime.migration),
});

function getMarkFile(args: Arguments): string {
  return getFinalizedMarkFile(getEnsembleId(args.installed()));
}
