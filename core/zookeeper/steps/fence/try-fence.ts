/** Arms and releases every server's fence before anything is changed, so that no host's problem first shows in the pause. */
import { z } from "zod";
import { askEach } from "../../../engine/ask";
import { defineProblem, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import type { Server } from "../../server/ensemble";
import { releaseFence, type ArmedFence } from "../../server/fence/fence";
import { createAlwaysApplyObserver, defineEnsembleStep } from "../definition/define-step";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { namesParam } from "../definition/params";
import { replaceFence } from "./arm";
import { EnsembleFence } from "./ensemble-fence";

export function tryFenceStep({ from }: MoveArgs, facts: MoveFacts): Step {
  const params = {
    servers: facts.reachableFrom,
    acceptsLoss: facts.mayLackWrites === true,
  };
  return tryFence.step({ ensemble: from }, { host: facts.donor, params });
}

export const tryFence = defineEnsembleStep({
  kind: "zk.tryFence",
  id: "try fence",
  role: "check",
  // A preview holds no lock, and would replace the watchdogs of a cutover that another operator is running.
  preview: { name: "whether the servers can be paused", runs: "never" },
  params: z.object({ servers: namesParam, acceptsLoss: z.boolean() }),
  describe: ({ params }) => ({
    action: `check that the pause can be timed and ended on ${params.servers.join(", ")}`,
  }),
  observe: createAlwaysApplyObserver("they can", "not tried yet"),
  async apply({ ensemble, params }) {
    const fences: Record<string, ArmedFence> = {};
    const tryServer = async (server: Server) => {
      const fence = await replaceFence(server);
      await releaseFence(server.endpoint, fence.attempt);
      fences[server.name] = fence;
    };
    const trials = await askEach(ensemble.selectServers(params.servers).servers, tryServer);
    const problems = trials.flatMap(([{ name }, trial]) =>
      trial.state === "unknown" && trial.cause === "failed" ? cannotFenceProblem(name, trial.error.text) : [],
    );
    const fence = new EnsembleFence(ensemble, fences);
    const isEnough = params.acceptsLoss || fence.isEnough(Object.keys(fences));
    // A rollback may be urgent, so it tolerates a minority of broken hosts.
    if (problems.length > 0 && (ensemble.side === "source" || !isEnough)) throw new Refusal(problems);
    if (!isEnough)
      fence.requireEnough("reachable", { results: new Map(Object.entries(fences)), failures: new Map() });
  },
});

const cannotFenceProblem = defineProblem("fence-trial-failed", (where: string, reason: string) => ({
  where,
  message:
    `a trial of the process that pauses ZooKeeper on this host at the cutover has failed: ${reason}. ` +
    "The login must be able to start a detached process, and to send signals to ZooKeeper.",
  fix: "Log in as root or set sudo: true for this host, check that /run has free space, and run the same command again.",
}));
