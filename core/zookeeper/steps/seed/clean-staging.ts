/** Removes the staged files that an undo had to leave on an unreachable host. */
import { z } from "zod";
import { pathExists } from "../../../host/exists";
import { removePath } from "../../../host/safe-paths";
import { defineMoveStep } from "../definition/define-step";
import { locateStagingDirectory } from "../definition/move";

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
