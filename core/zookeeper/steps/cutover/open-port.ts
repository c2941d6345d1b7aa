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
 * Opens the client port of a destination server. From then on, clients that know both ensembles may write to it, and
 * the files of `from` become outdated.
 */
export function openPortStep({ consumersAt }: MoveArgs, server: Server): Step {
  return openPort.step(
    { server },
    { id: `open ${server.name}`, params: {}, pointOfNoReturn: consumersAt ? true : undefined },
  );
}

/**
 * Lifts the hold on a stopped server's port, so that its clients are refused immediately and try their next address.
 */
export function releaseClientsStep(server: Server): Step {
  return openPort.step({ server }, { id: `release ${server.name}`, params: { silent: true } });
}

export const openPort = defineServerStep({
  kind: "zk.openPort",
  role: "resume",
  /**
   * `silent` lifts the hold on a stopped server. Otherwise the step opens a replicating server and re-enables its start
   * after a reboot.
   */
  params: z.object({ silent: z.literal(true).optional() }),
  describe: ({ server, params }) => ({
    action: params.silent
      ? "let waiting clients reconnect"
      : `open client port ${formatPorts(server.ensemble)}`,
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
