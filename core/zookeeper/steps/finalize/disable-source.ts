/** Makes sure that a source server is stopped and disabled, because nothing checks it again after finalizing. */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import type { Server } from "../../server/ensemble";
import { createAlwaysApplyObserver, defineServerStep } from "../definition/define-step";

export function disableSourceStep(server: Server): Step {
  return disableSource.step({ server }, { id: `disable ${server.name}`, params: {} });
}

export const disableSource = defineServerStep({
  kind: "zk.disableSource",
  role: "fence",
  params: z.object({}),
  describe: () => ({ action: "make sure that ZooKeeper is stopped and disabled" }),
  observe: createAlwaysApplyObserver("stopped and disabled", "not checked yet"),
  async apply({ server }) {
    await server.stop({ disable: true });
    const { done, found } = await server.observeStopped();
    if (done && (await server.isDisabled())) return;
    const reason = done ? "its directories are not writable" : found;
    throw new MigrationError(
      "source-not-disabled",
      `${server.name}: could not be stopped and disabled: ${reason}. Fix that, and run pulumi up again.`,
    );
  },
});
