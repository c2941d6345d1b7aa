/**
 * Tries the fence, which pauses a server at the cutover, before anything is changed: it is armed and released again on every
 * server of `from`, so that no host's problem first shows during the write pause.
 */
import { z } from "zod";
import { askEach } from "../../../engine/ask";
import { defineProblem, Refusal, type Problem } from "../../../engine/errors";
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
    const trials = await askEach(ensemble.selectServers(params.servers).servers, armAndRelease);
    const armed = new Map<string, ArmedFence>();
    const problems: Problem[] = [];
    for (const [{ name }, trial] of trials) {
      if (trial.state === "known") armed.set(name, trial.value);
      else if (trial.cause === "failed") problems.push(cannotFenceProblem(name, trial.error.text));
    }
    const fence = new EnsembleFence(ensemble, Object.fromEntries(armed));
    const mayGoOn = params.acceptsLoss || fence.blocksEveryQuorum([...armed.keys()]);
    // A broken host refuses a migration. A rollback may be urgent, so it goes on if enough other hosts work.
    const isRollback = ensemble.side !== "source";
    const toleratesBrokenHosts = isRollback && mayGoOn;
    if (problems.length > 0 && !toleratesBrokenHosts) throw new Refusal(problems);
    // Unreachable hosts are no problem by themselves, as long as enough others are left.
    if (!params.acceptsLoss) fence.requireEnough("reachable", { results: armed, failures: new Map() });
  },
});

async function armAndRelease(server: Server): Promise<ArmedFence> {
  const fence = await replaceFence(server);
  await releaseFence(server.endpoint, fence.attempt);
  return fence;
}

const cannotFenceProblem = defineProblem("fence-trial-failed", (where: string, reason: string) => ({
  where,
  message:
    `a trial of the process that pauses ZooKeeper on this host at the cutover has failed: ${reason}. ` +
    "The login must be able to start a detached process, and to send signals to ZooKeeper.",
  fix: "Log in as root or set sudo: true for this host, check that /run has free space, and run the same command again.",
}));
