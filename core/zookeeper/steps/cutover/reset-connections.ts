/**
 * Resets the connections of the waiting clients. This runs after `releaseClientsStep` on every host, because a client
 * could otherwise try a host that still drops packets, and its kernel would retry only after a second.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { defineServerStep, createAlwaysApplyObserver } from "../definition/define-step";
import type { Server } from "../../server/ensemble";
import { resetClientConnections } from "../../server/port-rule";

export function resetConnectionsStep(server: Server): Step {
  return resetConnectionsDefinition.step({ server }, { id: `reset connections ${server.name}`, params: {} });
}

export const resetConnectionsDefinition = defineServerStep({
  kind: "zk.resetConnections",
  role: "resume",
  params: z.object({}),
  describe: () => ({ action: "reset the waiting clients' connections" }),
  observe: createAlwaysApplyObserver("reset", "not reset yet"),
  async apply({ server }) {
    // Reset all connections, because those of a killed server may linger while the kernel frees its memory.
    await resetClientConnections(server, "connected");
  },
});
