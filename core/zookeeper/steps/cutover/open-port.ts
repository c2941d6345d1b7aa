/** Opens a client port that `close-port.ts` has closed. */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { defineServerStep, isAboutToApply, NOT_APPLIED_YET } from "../definition/define-step";
import { isEnabledOnlyWhilePortClosed, unmarkPortClosed } from "../../server/disable";
import type { Server } from "../../server/ensemble";
import type { MoveArgs } from "../definition/move";
import { toPortObservation, isPortClosed, openClientPort, buildPortRule } from "../../server/port-rule";
import { formatClientPorts } from "../../config/client-ports";

/**
 * Opens the client port of a destination server. From then on, clients that know both ensembles may write to it, and
 * the files of `from` become outdated.
 */
export function openPortStep({ consumerAddresses: consumersAt }: MoveArgs, server: Server): Step {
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
      : `open client port ${formatClientPorts(server.ensemble)}`,
  }),
  async observe(context) {
    const { server, params } = context;
    const { host, endpoint, directories: folders } = server;
    if (isAboutToApply(context)) return NOT_APPLIED_YET;
    const isLinked = !params.silent && isEnabledOnlyWhilePortClosed(host, folders.log);
    const closed = await Promise.all([isPortClosed(endpoint), isLinked]);
    return toPortObservation(closed.includes(true), false);
  },
  async apply({ server, params: { silent } }) {
    const opened = openClientPort(server.host, buildPortRule(server, silent));
    await Promise.all([opened, !silent && unmarkPortClosed(server.endpoint, server.directories.log)]);
  },
});
