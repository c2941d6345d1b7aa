/** Opens a client port that `close-port.ts` has closed. */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { defineServerStep, isAhead, NOT_YET } from "../definition/define-step";
import { startsOnlyWhileClosed, unmarkClosed } from "../../server/disable";
import type { Server } from "../../server/ensemble";
import type { MoveArgs } from "../definition/move";
import { observationOf, isPortClosed, letIn, ruleOf } from "../../server/port-rule";
import { formatPorts } from "../../config/client-ports";

/**
 * From then on, clients that know both ensembles write there. So the source's own files no longer have everything.
 */
export function openPortStep({ consumersAt }: MoveArgs, server: Server): Step {
  return openPort.step(
    { server },
    { id: `open ${server.name}`, params: {}, pointOfNoReturn: consumersAt ? true : undefined },
  );
}

/** Clients may connect again. Since no server runs there, they are refused at once and try the next address. */
export function releaseClientsStep(server: Server): Step {
  return openPort.step({ server }, { id: `release ${server.name}`, params: { silent: true } });
}

export const openPort = defineServerStep({
  kind: "zk.openPort",
  role: "resume",
  /** Without `silent`, the server has followed. From now on it also starts after a reboot. */
  params: z.object({ silent: z.literal(true).optional() }),
  describe: ({ server, params }) => ({
    action: params.silent
      ? "let waiting clients reconnect"
      : `let clients in on port ${formatPorts(server.ensemble)}`,
  }),
  async observe(context) {
    const { server, params } = context;
    const { host, endpoint, folders } = server;
    if (isAhead(context)) return NOT_YET;
    const isLinked = !params.silent && startsOnlyWhileClosed(host, folders.log);
    const closed = await Promise.all([isPortClosed(endpoint), isLinked]);
    return observationOf(closed.includes(true), false);
  },
  async apply({ server, params: { silent } }) {
    const opened = letIn(server.host, ruleOf(server, silent));
    await Promise.all([opened, !silent && unmarkClosed(server.endpoint, server.folders.log)]);
  },
});
