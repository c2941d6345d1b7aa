/** Removes the staged files once every server is verified. */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { defineMoveStep } from "../definition/define-step";
import { pathExists } from "../../../host/exists";
import { locateStagingDirectory, type MoveArgs, type MoveFacts } from "../definition/move";
import { removePath } from "../../../host/safe-paths";

export function cleanStagingStep(move: MoveArgs, { compactionHost: compactOn }: MoveFacts): Step {
  return cleanStaging.step(move, { host: compactOn, params: {} });
}

export const cleanStaging = defineMoveStep({
  kind: "zk.cleanStaging",
  id: "clean staging",
  role: "cleanup",
  params: z.object({}),
  describe: () => ({ action: "remove staged files" }),
  async observe(context) {
    const { host, folder } = locateStagingDirectory(context);
    const isThere = await pathExists(host, folder);
    return { done: !isThere, found: isThere ? "staged files" : "nothing staged" };
  },
  async apply(context) {
    const { host, folder } = locateStagingDirectory(context);
    await removePath(host, folder);
  },
});
