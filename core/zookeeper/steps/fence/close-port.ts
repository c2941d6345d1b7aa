/** Closes a destination server's client port in the host's firewall, so that no client writes there before the commit. */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineServerStep } from "../definition/define-step";
import { closeServer, discardClosedState, isFullyClosed } from "../../server/closed";
import type { Server } from "../../server/ensemble";
import { toPortObservation } from "../../server/port-rule";
import { formatClientPorts } from "../../config/client-ports";

export function closePortStep(server: Server): Step {
  return closePort.step({ server }, { id: `close ${server.name}`, params: {}, lasting: true });
}

export const closePort = defineServerStep({
  kind: "zk.closePort",
  role: "fence",
  params: z.object({}),
  describe: ({ server }) => ({
    action: `refuse clients on port ${formatClientPorts(server.ensemble)} until the cutover (firewall)`,
    undo: "open the port",
  }),
  observe: async ({ server }) => toPortObservation(await isFullyClosed(server), true),
  apply: ({ server }) => closeServer(server),
  async undo({ server, host }) {
    // The server should be stopped by now. If it still runs, opening the port would let clients write to it.
    if (!(await server.observeStopped()).done)
      // @cause A client port was not reopened, because a replicating server still runs behind it.
      // @remedy Stop that server, and run the same command again.
      throw new MigrationError(
        "port-rule-still-needed",
        `${host.name}: ZooKeeper still runs there, so its port stays closed. Stop it.`,
      );
    await discardClosedState(server);
  },
});
