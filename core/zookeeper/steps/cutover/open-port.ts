/**
 * Makes sure that a destination server is open to clients. The commit opens a quorum of the servers without waiting for
 * the rest, so this step usually has nothing to do, but it is deferred if its host is unreachable or broken.
 */
import type { Step } from "../../../engine/step";
import { formatClientPorts } from "../../config/client-ports";
import { isRecordedAsClosed, openToClients } from "../../server/closed";
import type { Server } from "../../server/ensemble";
import { isPortClosed, toPortObservation } from "../../server/port-rule";
import { observeStarted } from "../../server/start-server";
import { defineServerStep } from "../definition/define-step";

export function openPortStep(server: Server): Step {
  return openPort.step({ server }, { id: `open ${server.name}`, params: {} });
}

export const openPort = defineServerStep({
  kind: "zk.openPort",
  role: "resume",
  describe: ({ server }) => ({
    action: `check that client port ${formatClientPorts(server.ensemble)} is open`,
  }),
  async observe({ server }) {
    const [started, hasRule, hasRecord] = await Promise.all([
      observeStarted(server),
      isPortClosed(server.endpoint),
      isRecordedAsClosed(server),
    ]);
    if (!started.done) return started;
    const shouldBeClosed = false;
    return toPortObservation({ isClosed: hasRule || hasRecord, shouldBeClosed });
  },
  async apply({ server }) {
    await openToClients(server);
    // Writers may still be paused, and must not wait for the start of a hung server to time out.
    if ((await server.status({ quick: true })).kind === "late") return;
    // While a move keeps clients out of a server, it also prevents a start at boot. So the server is down if its host
    // has rebooted. If it runs, this does nothing.
    await server.start();
  },
});
