/**
 * Ends the connections of the clients that wait. This comes after `releaseClientsStep` on every host. Otherwise a
 * client could try a host that still gives no answer, and its kernel tries again only after a second.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { defineServerStep, runsOnce } from "../definition/define-step";
import type { Server } from "../../server/ensemble";
import { endConnections } from "../../server/port-rule";

export function tellClientsStep(server: Server): Step {
  return tellClients.step({ server }, { id: `reset connections ${server.name}`, params: {} });
}

export const tellClients = defineServerStep({
  kind: "zk.resetConnections",
  role: "resume",
  params: z.object({}),
  describe: () => ({ action: "tell waiting clients that it is stopped" }),
  observe: runsOnce("told", "not told yet"),
  async apply({ server }) {
    // The server was killed. Its connections may still be there while the kernel frees its memory.
    await endConnections(server, "connected");
  },
});
