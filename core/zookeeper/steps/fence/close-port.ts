/** Closes a server's client port in its host's firewall. Clients are refused, or they wait. */
import { z } from "zod";
import { HostUnreachable, MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineServerStep, isAhead } from "../definition/define-step";
import { isMarkedClosed, markClosed, unmarkClosed } from "../../server/disable";
import type { Server } from "../../server/ensemble";
import { close, endConnections, observationOf, isPortClosed, letIn, ruleOf } from "../../server/port-rule";
import { formatPorts } from "../../config/client-ports";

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
  /** See `PortRule`. */
  params: z.object({ silent: z.literal(true).optional() }),
  describe({ server, params }) {
    const port = formatPorts(server.ensemble);
    return params.silent
      ? { action: `let clients on port ${port} wait (firewall)`, undo: "let them go on" }
      : { action: `refuse clients on port ${port} until the cutover (firewall)`, undo: "let clients in" };
  },
  async observe(context) {
    const { endpoint } = context.server;
    // This rule only makes clients wait, and they wait for us, too.
    if (context.params.silent) return observationOf(!isAhead(context), true);
    return observationOf(
      (await Promise.all([isPortClosed(endpoint), isMarkedClosed(endpoint)])).every(Boolean),
      true,
    );
  },
  async apply({ server, host, params }) {
    await close(host, ruleOf(server, params.silent));
    if (!params.silent) await markClosed(server.endpoint);
  },
  async undo({ server, host, params }) {
    // The server that followed was stopped before. If that failed, clients that know both ensembles would write there.
    if (!params.silent && !(await server.observeStopped()).done)
      throw new MigrationError(
        "port-rule-still-needed",
        `${host.name}: ZooKeeper still runs there, so no client is let in. Stop it.`,
      );
    if (!params.silent) await unmarkClosed(server.endpoint);
    await letIn(host, ruleOf(server, params.silent));
    if (params.silent) await endConnections(server, "fin-wait-1");
  },
  // The host may be gone for good, and a reboot removes the rule. Whether the others serve is for `stop.ts` to say.
  canSkipUndo: async ({ params }, failure) => params.silent === true && failure instanceof HostUnreachable,
});
