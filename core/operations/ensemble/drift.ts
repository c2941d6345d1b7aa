/** Compares a managed ensemble's hosts with its arguments, for `pulumi refresh` and `status`. Changes nothing, and takes no lock. */
import { ask, askEach, isConfirmed, listEvidence, RETHROW_FAILED } from "../../engine/ask";
import { readFinalizedIds } from "../../migration/discovery/finalized-marks";
import { findMigrationsOfEnsemble } from "../../migration/ownership/found-migrations";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { describeDrift, isServing } from "../../zookeeper/steps/install/drift";
import { inspectInstallation } from "../../zookeeper/steps/install/installation";
import { observeServers } from "../../zookeeper/steps/install/observe";
import { inspectHosts } from "../../zookeeper/steps/install/preflight";
import { toPlainRoster } from "../../zookeeper/steps/install/roster";
import type { KnownInstallation } from "./change-options";
import { withEnsembleRuntime, withQuickEnsembleRuntime } from "./ensemble-runtime";
import { findInterruptedRestart } from "./interrupted-restart";
import { describeEmptiedMember, findLostData } from "./lost-data";
import { detectAndExpectForwarding, listMembersToOpen, listMembersToStopForwarding } from "./missed-cutover";
import { findSituation } from "./situation";
import { findReasonToStayStopped } from "./stay-stopped";

/** Describes how the hosts differ from the arguments. */
export async function readEnsembleDrift(
  args: EnsembleArgs,
  installation: KnownInstallation = {},
): Promise<string[]> {
  const { drift } = await withEnsembleRuntime(args, (runtime) => observeDrift(runtime, args, installation));
  return drift;
}

/** @returns one line for each difference, and why stopped servers must stay stopped, if they must */
export async function observeDrift(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  installation: KnownInstallation,
): Promise<{ drift: string[]; reasonToStayStopped?: string }> {
  const hosts = await inspectHosts(runtime, args);
  const reached = hosts.filter(({ seen }) => seen);
  const migrations = await findMigrationsOfEnsemble(runtime, args);
  const forwarding = await detectAndExpectForwarding(runtime, migrations);
  const observed = await observeServers(runtime, toPlainRoster(args), reached);
  const { servers } = observed;
  const ensemble = runtime.ensemble("target");
  const finalizedIds = await readFinalizedIds(runtime);
  const situation = findSituation(args, migrations, finalizedIds);
  const reasonToStayStopped = await findReasonToStayStopped(ensemble, args, {
    migrations,
    servers,
    isMigrationTarget: installation.isTarget,
    hasFinalizedMarker: finalizedIds.length > 0,
    hasInterruptedRestart: async () =>
      isConfirmed(await ask(findInterruptedRestart(runtime, ensemble, { situation, options: installation }))),
  });

  const drift: string[] = [];
  for (const host of hosts) if (!host.seen) drift.push(`${host.name}: ${host.unreachable}`);
  drift.push(...describeDrift(args, observed, reasonToStayStopped !== undefined));
  if (reasonToStayStopped) return { drift, reasonToStayStopped };

  const members = servers.map(({ data }) => data);
  const { emptied } = await findLostData(
    { runtime, ensemble, args: runtime.installed() },
    members,
    installation,
  );
  drift.push(...emptied.map(describeEmptiedMember));
  for (const name of await listMembersToOpen(ensemble, servers.filter(isServing), situation))
    drift.push(`${name}: is still closed to clients`);
  for (const name of listMembersToStopForwarding(forwarding, migrations, situation))
    drift.push(`${name}: still forwards its clients to the old ensemble`);
  return { drift, reasonToStayStopped };
}

/** Whether a reachable member is configured to run the wanted release. The argument `origin` knows only the first release. */
export function isVersionConfigured(args: EnsembleArgs): Promise<boolean> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    const inspect = (name: string) => inspectInstallation(runtime.host(name), args);
    const installations = await askEach(runtime.hostNames, inspect, RETHROW_FAILED);
    return listEvidence(installations).some(({ versions }) => versions[0] === args.version);
  });
}
