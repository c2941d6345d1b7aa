/**
 * Chooses the servers of the source that a rollback fills and starts. The old hosts may have stood idle for weeks, and a rollback
 * may be urgent. So it does without the hosts that are unreachable or broken, as long as the others are a quorum.
 *
 * A host is *broken* if it answers over SSH, but cannot run its server: an inspection finds a *fault* there, such as a missing
 * Java, or two rollbacks have already failed on it. A server that is left out rejoins its ensemble in a later run.
 */
import { askEach, selectConfirmed } from "../../engine/ask";
import type { Problem } from "../../engine/errors";
import { reportFailureUnlessDown } from "../../host/reachable";
import { hasProcess, type EnsembleFacts } from "../../zookeeper/observation/observe";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { listSeenNames, type Ensembles as FactsBySide } from "../preflight/facts";
import { inspectOldHosts } from "../preflight/hosts/old-hosts";
import type { MigrationContext } from "../state/context";
import { listHostsThatFailedTwice } from "./failed-hosts";

export interface SourceServers {
  /** The names of the servers that the rollback fills and starts. */
  readonly usable: string[];
  /** The faults of the usable servers. They refuse the rollback, because it needs these servers. */
  readonly problems: readonly Problem[];
  /** Why the rollback does without a server of either ensemble, and what may keep a usable server from joining. */
  readonly warnings: readonly Problem[];
}

/** @param source must be connected to this operation's hosts */
export async function chooseSourceServers(
  context: MigrationContext,
  source: Ensemble,
  facts: FactsBySide,
): Promise<SourceServers> {
  // Unlike a fault, a *risk* lets a server run, but may keep it from joining its ensemble.
  const { faults, risks } = await inspectOldHosts(context, facts);
  const brokenHosts = [...listHostsThatFailedTwice(context.history), ...faults.map(getHostName)];
  const usable = await listUsableServers(source, facts.source, brokenHosts);

  const isOnUsableServer = (problem: Problem) => usable.includes(getHostName(problem));
  const unobserved = await explainUnobservedServers(context, facts);
  const reasonsForLeavingOut = [...faults, ...unobserved].filter((problem) => !isOnUsableServer(problem));
  return {
    usable,
    problems: faults.filter(isOnUsableServer),
    warnings: [...reasonsForLeavingOut.map(toLeftOutWarning), ...risks],
  };
}

/** The problems in this file are each about one host, and have its name as their location. */
function getHostName({ where }: Problem): string {
  return where;
}

/** Lists the reachable servers without the broken ones. If the rest are no quorum, the broken ones are needed too. */
async function listUsableServers(
  source: Ensemble,
  facts: EnsembleFacts,
  brokenHosts: readonly string[],
): Promise<string[]> {
  const reachable = listSeenNames(facts);
  const stopped = facts.servers.filter((member) => !hasProcess(member)).map(({ server }) => server.name);
  // A broken server is left out only if it is stopped and disabled, so that its outdated files cannot take part in an election.
  const candidates = reachable.filter((name) => brokenHosts.includes(name) && stopped.includes(name));
  const answers = await askEach(candidates, async (name) => source.server(name).isDisabled());
  const leftOut = selectConfirmed(answers, (isDisabled) => isDisabled);

  const remaining = reachable.filter((name) => !leftOut.includes(name));
  const isQuorum = source.selectServers(remaining).voters.servers.length >= source.quorum;
  return isQuorum ? remaining : reachable;
}

/**
 * Says what is wrong with each server that could not be observed. The target's servers are included, because the rollback
 * does without them too, and the operator gets the same warning.
 */
async function explainUnobservedServers(
  { runtime }: MigrationContext,
  { source, target }: FactsBySide,
): Promise<Problem[]> {
  const checks = [...source.servers, ...target.servers].map(async ({ server, failure }) =>
    failure ? reportFailureUnlessDown(runtime.host(server.name), "its server", failure) : [],
  );
  return (await Promise.all(checks)).flat();
}

function toLeftOutWarning(fault: Problem): Problem {
  return { ...fault, fix: `${fault.fix} Until then, a rollback is by snapshot, and without this server.` };
}
