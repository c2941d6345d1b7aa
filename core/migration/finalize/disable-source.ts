/** Makes sure that every old server is stopped and disabled. After finalizing, nothing looks at them again. */
import { z } from "zod";
import { ifReachable, MigrationError } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineEnsembleStep, runsOnce } from "../../zookeeper/define-step";
import { type Ensemble, type Server, formatServers } from "../../zookeeper/ensemble";

/** @param via the host under which progress and the journal show this step. Old hosts may be gone for good. */
export function disableSourceStep(ensemble: Ensemble, via: Server): Step {
  return disableSource.step({ ensemble }, { host: via.name, params: {} });
}

export const disableSource = defineEnsembleStep({
  kind: "zk.disableSource",
  id: "disable source",
  role: "fence",
  params: z.object({}),
  describe: ({ ensemble }) => ({
    action: `make sure that ${formatServers(ensemble)} are stopped and disabled`,
  }),
  observe: runsOnce("stopped and disabled", "not checked yet"),
  async apply({ ensemble, say }) {
    const disable = async (server: Server) => {
      const { name } = server;
      await server.stop({ disable: true });
      const { done, found } = await server.observeStopped();
      if (done && (await server.isDisabled())) return true;
      const why = done ? "its folders cannot be written" : found;
      throw new MigrationError(
        "source-not-disabled",
        `${name}: could not be stopped and disabled: ${why}. Fix that, and run pulumi up again.`,
      );
    };
    const disabled = await Promise.all(ensemble.servers.map((one) => ifReachable(disable(one))));
    const gone = ensemble.servers.filter((_, at) => !disabled[at]);
    if (gone.length === 0) return;
    const names = formatServers({ servers: gone });
    if (gone.length < ensemble.quorum) return say(`${names} cannot be reached, but are too few for a quorum`);
    // The fence has disabled them. A host that was retired since must not keep the migration open for ever.
    say(`${names} cannot be reached, and stay as the last move has left them`);
  },
});
