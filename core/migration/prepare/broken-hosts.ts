/**
 * Lets a rollback do without broken hosts, as it does without unreachable ones. A broken host answers over SSH, but its ZooKeeper
 * server does not work. A rollback may be urgent, so it must not wait for such a host while the others are a quorum.
 */
import { askEach, selectConfirmed } from "../../engine/ask";
import type { Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import { listSteps, type Step } from "../../engine/step";
import { reportFailureUnlessDown } from "../../host/reachable";
import { hasProcess, type EnsembleFacts } from "../../zookeeper/observation/observe";
import { isProcessUp } from "../../zookeeper/protocol/srvr";
import type { Ensemble, Server } from "../../zookeeper/server/ensemble";
import { readFence } from "../../zookeeper/server/fence/fence";
import { hasServingQuorum } from "../../zookeeper/server/quorum";
import { start } from "../../zookeeper/steps/service/start";
import type { Ensembles } from "../preflight/facts";
import { inspectOldHosts } from "../preflight/hosts/old-hosts";
import type { MigrationContext } from "../state/context";
import type { History } from "../state/history";

/**
 * Deferred steps, which earlier runs have skipped on some hosts, normally run before any move. But a rollback should not wait
 * for steps that would bring back a server of the target, which it is about to stop anyway. So if a rollback is due and a quorum
 * of the target serves, this removes the steps of each target server that is stopped or hung.
 *
 * @param stages the deferred steps, stage by stage
 */
export async function omitStepsOfDownServers(
  { runtime, args, history }: MigrationContext,
  stages: readonly (readonly Step[])[],
): Promise<readonly (readonly Step[])[]> {
  const isRollbackDue = history.active === "target" && args.active === "source";
  if (!isRollbackDue) return stages;
  const target = runtime.ensemble("target");
  const hostsWithSteps = stages.flat().map(({ host }) => host);
  const serversWithSteps = target.servers.filter(({ name }) => hostsWithSteps.includes(name));
  if (serversWithSteps.length === 0 || !(await hasServingQuorum(target))) return stages;
  const downServers = selectConfirmed(await askEach(serversWithSteps, isDownAndUnfenced));
  const omitted = downServers.map(({ name }) => name);
  return stages.map((steps) => steps.filter(({ host }) => !omitted.includes(host)));
}

/** A server that an undo has left fenced must keep its steps, because the fence's firewall rules would fail the rollback's checks. */
async function isDownAndUnfenced(server: Server): Promise<boolean> {
  if (isProcessUp({ answer: await server.status() })) return false;
  const fence = await readFence(server.endpoint);
  return !fence;
}

/**
 * Lists the hosts on which two rollbacks have failed since the migration. Some faults show only when a server is really
 * started, so failed attempts are the only evidence of them. One failure is not enough: the host may have been repaired
 * since, and a rollback that leaves it out cannot be live.
 */
export function listBrokenHosts({ runs, standby, findLastMoveTo }: History): string[] {
  // A standby has started every server since those failures, so none is broken any more.
  if (standby) return [];
  const migration = findLastMoveTo("target");
  if (!migration) return [];
  const rollbacks = runs
    .slice(runs.indexOf(migration) + 1)
    .filter(({ plan: { operation } }) => operation.kind === "move" && !operation.standby);
  const failedOnce = new Set<string>();
  const failedTwice = new Set<string>();
  for (const host of rollbacks.flatMap(listFailedHosts)) {
    if (failedOnce.has(host)) failedTwice.add(host);
    failedOnce.add(host);
  }
  return [...failedTwice];
}

/** Lists once each host that a failure in the run names, or on which a server has failed to start. */
function listFailedHosts({ plan, entries }: Run): string[] {
  const starts = listSteps(plan).filter(({ kind }) => kind === start.kind);
  const hosts = new Set<string>();
  for (const entry of entries) {
    if (entry.event !== "failed") continue;
    const host = entry.host ?? starts.find(({ id }) => id === entry.step)?.host;
    if (host !== undefined) hosts.add(host);
  }
  return [...hosts];
}

export interface SourceServers {
  /** The names of the servers that the rollback fills and starts. */
  readonly usable: string[];
  /** The faults of those servers, which refuse the rollback. */
  readonly problems: readonly Problem[];
  /** The faults of the servers that are left out, and what may keep the others from joining. */
  readonly warnings: readonly Problem[];
}

/**
 * Inspects the old hosts, and leaves out those that cannot run their servers, as far as the quorum allows.
 * @param facts what was observed of both ensembles
 */
export async function chooseSourceServers(
  context: MigrationContext,
  source: Ensemble,
  facts: Ensembles,
): Promise<SourceServers> {
  // A *fault*, such as a missing Java, keeps a server from running. A *risk* only may keep it from joining its ensemble.
  const { faults, risks } = await inspectOldHosts(context, facts);
  const broken = [...listBrokenHosts(context.history), ...faults.map(getHostName)];
  // `source` may have been built from the journal, so it is given this operation's connections to the hosts.
  const connectedSource = source.withHosts(context.runtime);
  const usable = await listUsableServers(connectedSource, facts.source, broken);

  // A fault refuses the rollback if the server is needed. The operator is only warned of the servers that are left out.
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
  broken: readonly string[],
): Promise<string[]> {
  const reachable = facts.servers.filter(({ seen }) => seen);
  // A broken server is left out only if it is stopped and disabled, so that its outdated files cannot take part in an
  // election. It rejoins later.
  const brokenAndStopped = reachable.filter(
    (member) => broken.includes(member.server.name) && !hasProcess(member),
  );
  const answers = await askEach(brokenAndStopped, async ({ server }) =>
    source.server(server.name).isDisabled(),
  );
  const leftOut = selectConfirmed(answers);

  const remaining = reachable.filter((member) => !leftOut.includes(member)).map(({ server }) => server.name);
  const isQuorum = source.selectServers(remaining).voters.servers.length >= source.quorum;
  return isQuorum ? remaining : reachable.map(({ server }) => server.name);
}

/** The rollback also does without the servers that could not be observed, in either ensemble. This says what is wrong with them. */
async function explainUnobservedServers(
  { runtime }: MigrationContext,
  { source, target }: Ensembles,
): Promise<Problem[]> {
  const checks = [...source.servers, ...target.servers].map(async ({ server, failure }) =>
    failure ? reportFailureUnlessDown(runtime.host(server.name), "its server", failure) : [],
  );
  return (await Promise.all(checks)).flat();
}

function toLeftOutWarning(fault: Problem): Problem {
  return { ...fault, fix: `${fault.fix} Until then, a rollback is by snapshot, and without this server.` };
}
