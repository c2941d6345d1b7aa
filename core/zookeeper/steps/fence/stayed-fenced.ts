/**
 * Makes sure that the ensemble that we moved away from does not serve. Somebody may have started it by hand, or it
 * started when its hosts booted. Consumers that still point to it would write data there that the copy does not have.
 */
import { z } from "zod";
import { NeedsDecision } from "../../../engine/advice";
import type { Step } from "../../../engine/step";
import { highestZxid } from "../../protocol/srvr";
import { defineEnsembleStep } from "../definition/define-step";
import { disableByHand } from "../../server/disable";
import { type Ensemble, formatServers } from "../../server/ensemble";
import { showZxid } from "../../protocol/files/file-name";
import { askEverywhere } from "../../server/stopped";
import { commandsOf, formatSupervisor, supervisorOf } from "../../discovery/supervisor";
import { ifReachable } from "../../../engine/errors";
import { ifKnown } from "../../../engine/fact";
import { mayBeZooKeeper, processesOf } from "../../discovery/process";

/** @param until the step after which no consumer points to `from` any more */
export function stayedFencedStep(from: Ensemble, until: string | undefined): Step {
  return stayedFenced.step({ ensemble: from }, { params: {}, holdsUntil: until });
}

export const stayedFenced = defineEnsembleStep({
  kind: "zk.checkFenced",
  id: "check fenced",
  role: "check",
  params: z.object({}),
  describe: ({ ensemble }) => ({
    action: `the ${ensemble.side === "source" ? "old" : "new"} ensemble does not serve`,
  }),
  async observe({ runtime, ensemble }) {
    // A host that we cannot reach, or that does not reach its own server, may still serve others.
    const [own, ...replies] = await Promise.all([
      ensemble.status().then(highestZxid),
      ...ensemble.servers.map(({ endpoint }) => askEverywhere(runtime, endpoint)),
    ]);
    const zxid = own ?? replies.flat().find((reply) => reply.zxid !== undefined)?.zxid;
    const found = zxid === undefined ? "does not serve" : `serves, at zxid ${showZxid(zxid)}`;
    return { done: zxid === undefined, found };
  },
  async apply({ ensemble }) {
    const to = ensemble.side === "source" ? "target" : "source";
    const supervisors = await formatSupervisors(ensemble);
    const undo =
      "If no consumer was repointed yet and nobody has used the target, set active: source and run pulumi up instead: " +
      "the source then goes on with all of it.";
    throw new NeedsDecision(
      "fenced-ensemble-serves",
      `${formatServers(ensemble)}: found the ensemble serving, expected it stopped since the fence: somebody has enabled its ` +
        `servers again. ${supervisors}${stopAgainByHand(ensemble)} What clients have written there since is not on the ` +
        `${to}. It stays in the files on those hosts.${to === "target" ? ` ${undo}` : ""}`,
    );
  },
});

/** What to do about an ensemble that was left, and serves again. */
export function stopAgainByHand({ servers, commandsOn, dataLogDir }: Ensemble): string {
  const stop = [...new Set(servers.map(({ name }) => commandsOn(name).stop))].join(" or ");
  return `Stop it again, on each of its hosts: ${disableByHand(dataLogDir)}; ${stop}; then run the same command again.`;
}

/** For each running server with a supervisor: a sentence that names it and says how to stop the server for good. */
export async function formatSupervisors(ensemble: Ensemble): Promise<string> {
  const told = ensemble.servers.map(async ({ host, endpoint }) => {
    const process = (await ifReachable(processesOf(endpoint)))?.find(mayBeZooKeeper);
    const supervisor = ifKnown(process && (await ifReachable(supervisorOf(host, process.pid))));
    if (!supervisor) return "";
    return `${host.name} is run by ${formatSupervisor(supervisor)}: stop it by ${commandsOf(supervisor).stop}. `;
  });
  return (await Promise.all(told)).join("");
}
