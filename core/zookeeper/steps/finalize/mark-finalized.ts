/**
 * Records on a target host that the migration is finalized and can no longer be rolled back. `pulumi destroy` then
 * removes the resources without touching any host, even if Pulumi's state was lost.
 */
import type { Step } from "../../../engine/step";
import { getFinalizedMarkFile, writeFinalizedMark } from "../../../journal/finalized-marks";
import { removeKeptInvalidLogs } from "../../server/data/kept-copies";
import type { Server } from "../../server/ensemble";
import { defineServerStep } from "../definition/define-step";
import type { RuntimeContext } from "../definition/runtime";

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
  async apply({ runtime, host, server }) {
    // An existing target is handed back to its owner, who should find only their own files in the older data.
    if (!server.ensemble.managed) await removeKeptInvalidLogs(server);
    await writeFinalizedMark(host, getMarkFile(runtime), runtime.migration);
  },
});

/**
 * A target that this package installs is marked under its own id. An existing target may receive several migrations,
 * one after the other, so it is marked under the migration's name.
 */
function getMarkFile({ ensemble, migration }: RuntimeContext): string {
  return getFinalizedMarkFile(ensemble("target").managed?.id ?? migration);
}
