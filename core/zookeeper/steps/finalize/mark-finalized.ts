/**
 * Records on a target host that the migration is finalized and can no longer be rolled back. `pulumi destroy` then
 * removes the resources without touching any host, even if Pulumi's state was lost.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import type { Host } from "../../../host/contract";
import { createMigrationDirectory, FINALIZED_MARKER_FILE } from "../../../journal/state-directory";
import type { Server } from "../../server/ensemble";
import { defineServerStep } from "../definition/define-step";

export function markFinalizedStep(server: Server): Step {
  return markFinalized.step({ server }, { id: `mark ${server.name}`, params: {}, pointOfNoReturn: true });
}

export const markFinalized = defineServerStep({
  kind: "zk.finalize",
  role: "cleanup",
  params: z.object({}),
  describe: () => ({ action: "mark the rollback as closed" }),
  async observe({ host }) {
    const done = (await host.readFile(FINALIZED_MARKER_FILE)) !== undefined;
    return { done, found: done ? "marked" : "not marked" };
  },
  apply: ({ runtime, host }) => writeFinalizedMark(host, runtime.migration),
});

export async function writeFinalizedMark(host: Host, migration: string): Promise<void> {
  const mark = { migration, journal: await createMigrationDirectory(host, migration) };
  await host.writeFile(FINALIZED_MARKER_FILE, `${JSON.stringify(mark)}\n`, { mode: "0600" });
}
