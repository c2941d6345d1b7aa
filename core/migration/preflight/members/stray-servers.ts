/**
 * Refuses to start an ensemble beside a member that an abandoned move has started and could not stop.
 *
 * Such a member runs on an outdated copy. If it replicated live, its epoch is far ahead, so it would win the next
 * election (`FastLeaderElection`), and the other members would drop every later write to match it.
 */
import { filterConcurrently } from "../../../engine/concurrently";
import { defineProblem, type Problem } from "../../../engine/errors";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { mayHostBeUp } from "../../../zookeeper/server/probe-without-login";
import { start } from "../../../zookeeper/steps/service/start";
import type { History } from "../../state/history";
import { renameStepHosts } from "../../state/recorded-members";
import { listUnfinishedMovesAfter } from "../split-brain/abandoned-writes";

/**
 * Suspects the unreachable hosts on which an unfinished move has started a server, and refuses those that their peers
 * find to be up. A host that is down does not prevent the move: its server cannot vote now, and a server that was
 * replicating does not start again after a reboot.
 *
 * @param reachable the names of the servers that the move can stop and refill
 */
export async function checkStrayServers(
  { runs, findLastMoveTo, active }: History,
  ensemble: Ensemble,
  reachable: readonly string[],
): Promise<Problem[]> {
  const move = findLastMoveTo(active);
  const leftRunning = listUnfinishedMovesAfter(move, runs)
    .flatMap(({ plan, begunSteps }) => renameStepHosts(plan, begunSteps, ensemble.servers))
    .filter(({ kind }) => kind === start.kind)
    .map(({ host }) => host);
  const peers = ensemble.selectServers(reachable).servers;
  const suspects = ensemble.servers.filter(
    ({ name }) => leftRunning.includes(name) && !reachable.includes(name),
  );
  // A firewall may drop the peers' packets to the client port, but a server that can vote answers on its election port.
  const ports = [ensemble.clientPort, ...(move?.plan.sourceTraits?.electionPorts ?? [])];
  const strays = await filterConcurrently(suspects, (server) => mayHostBeUp(server, peers, ports));
  return strays.map(({ name }) => strayServerProblem(name));
}

const strayServerProblem = defineProblem("stray-server-may-lead", (where: string) => ({
  where,
  message:
    "this host is up but unreachable over SSH, and an earlier attempt has started ZooKeeper there on a copy " +
    "that is now outdated. That server could win the election and discard newer writes.",
  fix: "Restore SSH access to the host, or power it off. Then run the same command again.",
}));
