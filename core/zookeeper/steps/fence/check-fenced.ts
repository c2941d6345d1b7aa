/**
 * Checks that the abandoned ensemble is not serving. An operator or a reboot may have restarted it, and consumers that
 * still point to it would then write data that the destination lacks.
 */
import { DecisionRequiredError } from "../../../engine/advice";
import { ask, askEach, isConfirmed, listEvidence, RETHROW_FAILED } from "../../../engine/ask";
import { getKnownValue } from "../../../engine/fact";
import type { Step } from "../../../engine/step";
import { canBeZooKeeper, findServerProcesses } from "../../discovery/process";
import { buildSupervisorCommands, findSupervisor, formatSupervisor } from "../../discovery/supervisor";
import { formatZxid } from "../../protocol/files/file-name";
import { findHighestZxid } from "../../protocol/srvr";
import { isFullyClosed } from "../../server/closed";
import { formatDisableCommand } from "../../server/disable";
import { askStatus, formatServers, type Ensemble, type Server } from "../../server/ensemble";
import { probeAllAddresses } from "../../server/probe-addresses";
import { defineEnsembleStep } from "../definition/define-step";
import type { RuntimeContext } from "../definition/runtime";

/**
 * Plans the check that `from` stays stopped.
 * @param until the step after which no consumer points to `from` any more
 */
export function checkFencedStep(from: Ensemble, until: string | undefined): Step {
  return checkFenced.step({ ensemble: from }, { params: {}, holdsUntil: until });
}

export const checkFenced = defineEnsembleStep({
  kind: "zk.checkFenced",
  id: "check fenced",
  role: "check",
  describe: ({ ensemble }) => ({
    action: `the ${ensemble.side === "source" ? "old" : "new"} ensemble does not serve`,
  }),
  async observe({ runtime, ensemble }) {
    if (runtime.state.hasJustCommitted) return { done: true, found: "stopped by this move" };
    const zxids = await Promise.all(ensemble.servers.map((server) => findServedZxid(runtime, server)));
    const zxid = zxids.find((served) => served !== undefined);
    const found = zxid === undefined ? "does not serve" : `serves, at zxid ${formatZxid(zxid)}`;
    return { done: zxid === undefined, found };
  },
  // Runs only if `observe` has found a serving server, which only the operator can deal with.
  async apply({ ensemble }) {
    const to = ensemble.side === "source" ? "target" : "source";
    const supervisors = await formatSupervisorStopHints(ensemble);
    throw new DecisionRequiredError(
      "fenced-ensemble-serves",
      `${formatServers(ensemble)}: the ensemble is serving, although it was stopped and disabled for the move: somebody has enabled its ` +
        `servers again. ${supervisors}${formatStopInstructions(ensemble)} What clients have written there since is not on the ` +
        `${to}. It stays in the files on those hosts.`,
    );
  },
});

/**
 * Returns the zxid at which the server serves clients, if it does. Other hosts probe too, because a server may still
 * serve although its own host is unreachable or cannot connect to it. A server that a standby (a move prepared in
 * advance) runs behind a firewall rule answers only this tool, and so does not count.
 */
async function findServedZxid(runtime: RuntimeContext, server: Server): Promise<bigint | undefined> {
  const [status, replies] = await Promise.all([
    askStatus(server),
    probeAllAddresses(runtime, server.endpoint),
  ]);
  const zxid = findHighestZxid([status]) ?? replies.find((reply) => reply.zxid !== undefined)?.zxid;
  if (zxid === undefined) return undefined;
  const isClosed = isConfirmed(await ask(isFullyClosed(server), RETHROW_FAILED));
  return isClosed ? undefined : zxid;
}

/** Returns the instructions for stopping an abandoned ensemble that is serving again. */
export function formatStopInstructions({ servers, getCommands, dataLogDir }: Ensemble): string {
  const stop = [...new Set(servers.map(({ name }) => getCommands(name).stop))].join(" or ");
  return `Stop it again, on each of its hosts: \`${formatDisableCommand(dataLogDir)}; ${stop}\`. Then run the same command again.`;
}

/**
 * Returns a sentence for each running, supervised server that names the supervisor and the command that stops the
 * server for good.
 */
export async function formatSupervisorStopHints(ensemble: Ensemble): Promise<string> {
  const sentences = await askEach(ensemble.servers, async ({ host, endpoint }) => {
    const process = (await findServerProcesses(endpoint)).find(canBeZooKeeper);
    const supervisor = getKnownValue(process && (await findSupervisor(host, process)));
    if (!supervisor) return "";
    return `${host.name} is run by ${formatSupervisor(supervisor)}: stop it by \`${buildSupervisorCommands(supervisor).stop}\`. `;
  });
  return listEvidence(sentences).join("");
}
