/**
 * Refuses a rollback while a *stray* server may be running on one of the source's hosts. A stray server comes about
 * like this:
 * 1. An earlier attempt at the rollback gives the source a copy of the data, and starts its servers.
 * 2. The attempt fails, and one host cannot be reached over SSH, so that the undo cannot stop its server.
 * 3. The target serves on, and the copy becomes outdated.
 *
 * The new attempt can neither stop that server nor replace its data. If the server replicated live, its epoch is far
 * ahead, so it would win the next election (`FastLeaderElection`), and the other members would drop every later write
 * to match it.
 */
import { filterConcurrently } from "../../../engine/concurrently";
import { defineProblem, type Problem } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { mayHostBeUp } from "../../../zookeeper/server/probe-without-login";
import { start } from "../../../zookeeper/steps/service/start";
import type { History } from "../../state/history";
import { renameStepHosts } from "../../state/recorded-members";
import { listUnfinishedMovesAfter } from "../split-brain/abandoned-writes";

/**
 * Refuses each host that may have a stray server, and that its peers find to be up. A host that is down does not
 * prevent the rollback: its server cannot vote now, and a server that was replicating does not start again after a
 * reboot.
 *
 * @param reachable the names of the source's servers whose hosts answer over SSH
 */
export async function checkStrayServers(
  history: History,
  source: Ensemble,
  reachable: readonly string[],
): Promise<Problem[]> {
  // This is the migration that is being rolled back. Every unfinished move since was an attempt at its rollback.
  const migration = history.findLastMoveTo(history.active);
  const attempts = listUnfinishedMovesAfter(migration, history.runs);
  const startedHosts = attempts.flatMap((attempt) => listStartedHosts(attempt, source));
  const suspects = source.servers.filter(
    ({ name }) => startedHosts.includes(name) && !reachable.includes(name),
  );

  // A firewall may drop the peers' packets to the client port, but a server that can vote answers on its election port.
  // The migration has recorded the source's election ports.
  const ports = [source.clientPort, ...(migration?.plan.sourceTraits?.electionPorts ?? [])];
  const peers = source.selectServers(reachable).servers;
  const strays = await filterConcurrently(suspects, (server) => mayHostBeUp(server, peers, ports));
  return strays.map(({ name }) => strayServerProblem(name));
}

/**
 * Lists the hosts on which the run has begun to start a server. The user may have renamed them since, so the names are
 * translated.
 */
function listStartedHosts({ plan, begunSteps }: Run, source: Ensemble): string[] {
  const steps = renameStepHosts(plan, begunSteps, source.servers);
  return steps.filter(({ kind }) => kind === start.kind).map(({ host }) => host);
}

const strayServerProblem = defineProblem("stray-server-may-lead", (where: string) => ({
  where,
  message:
    "this host is up but unreachable over SSH, and an earlier attempt has started ZooKeeper there on a copy " +
    "that is now outdated. That server could win the election and discard newer writes.",
  fix: "Restore SSH access to the host, or power it off. Then run the same command again.",
}));
