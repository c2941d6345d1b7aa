/**
 * Resets the connections of the waiting clients. This runs after `releaseClientsStep` on every host, because a client
 * could otherwise try a host that still drops packets, and its kernel would retry only after a second.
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
  describe: () => ({ action: "reset the waiting clients' connections" }),
  observe: runsOnce("reset", "not reset yet"),
  async apply({ server }) {
    // The server was killed, but its connections may linger while the kernel frees its memory.
    await endConnections(server, "connected");
  },
});
