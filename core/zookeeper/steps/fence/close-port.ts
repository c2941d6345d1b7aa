/** Closes a server's client port in the host's firewall, so that clients are either refused or held waiting. */
import { z } from "zod";
import { HostUnreachable, MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineServerStep, isAboutToApply } from "../definition/define-step";
import { isPortMarkedClosed, markPortClosed, unmarkPortClosed } from "../../server/disable";
import type { Server } from "../../server/ensemble";
import {
  closeClientPort,
  resetClientConnections,
  toPortObservation,
  isPortClosed,
  openClientPort,
  buildPortRule,
} from "../../server/port-rule";
import { formatClientPorts } from "../../config/client-ports";

export function closePortStep(server: Server): Step {
  return closePort.step(
    { server },
    { id: `close ${server.name}`, params: {}, holdsUntil: `open ${server.name}` },
  );
}

export function holdClientsStep(server: Server): Step {
  return closePort.step({ server }, { id: `hold ${server.name}`, params: { silent: true } });
}

export const closePort = defineServerStep({
  kind: "zk.closePort",
  role: "fence",
  /** Holds clients instead of refusing them. See `PortRule`. */
  params: z.object({ silent: z.literal(true).optional() }),
  describe({ server, params }) {
    const port = formatClientPorts(server.ensemble);
    return params.silent
      ? { action: `hold clients on port ${port} (firewall)`, undo: "release them" }
      : { action: `refuse clients on port ${port} until the cutover (firewall)`, undo: "open the port" };
  },
  async observe(context) {
    const { endpoint } = context.server;
    // The silent rule is not queried, because it only delays clients and the query would lengthen their pause.
    if (context.params.silent) return toPortObservation(!isAboutToApply(context), true);
    return toPortObservation(
      (await Promise.all([isPortClosed(endpoint), isPortMarkedClosed(endpoint)])).every(Boolean),
      true,
    );
  },
  async apply({ server, host, params }) {
    await closeClientPort(host, buildPortRule(server, params.silent));
    if (!params.silent) await markPortClosed(server.endpoint);
  },
  async undo({ server, host, params }) {
    // The replicating server should be stopped by now. If it still runs, opening the port would let clients write to
    // it.
    if (!params.silent && !(await server.observeStopped()).done)
      throw new MigrationError(
        "port-rule-still-needed",
        `${host.name}: ZooKeeper still runs there, so its port stays closed. Stop it.`,
      );
    if (!params.silent) await unmarkPortClosed(server.endpoint);
    await openClientPort(host, buildPortRule(server, params.silent));
    if (params.silent) await resetClientConnections(server, "fin-wait-1");
  },
  // The undo of a hold may skip an unreachable host, which may be gone for good. A reboot removes the rule anyway, and
  // `stop.ts` checks that the other servers serve.
  canSkipUndo: async ({ params }, failure) => params.silent === true && failure instanceof HostUnreachable,
});
