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
import {
  detectForwarding,
  findReasonToStayStopped,
  listDivertedMembers,
  listMembersToOpen,
} from "./after-move";
import { describeEmptiedMember, findEmptiedMembers, type KnownInstallation } from "./lost-data";
import { withEnsembleRuntime, withQuickEnsembleRuntime } from "./members";
import { findInterruptedRestart } from "./older-data";
import { findSituation } from "./situation";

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
): Promise<{ drift: string[]; leftDown?: string }> {
  const hosts = await inspectHosts(runtime, args);
  const reached = hosts.filter(({ seen }) => seen);
  const migrations = await findMigrationsOfEnsemble(runtime, args);
  const forwarding = await detectForwarding(runtime, migrations);
  const observed = await observeServers(runtime, toPlainRoster(args), reached);
  const { servers } = observed;
  const ensemble = runtime.ensemble("target");
  const finalizedIds = await readFinalizedIds(runtime);
  const situation = findSituation(args, migrations, finalizedIds);
  const leftDown = await findReasonToStayStopped(ensemble, args, {
    migrations,
    servers,
    isTarget: installation.isTarget,
    isFinal: finalizedIds.length > 0,
    isRestarting: async () =>
      isConfirmed(await ask(findInterruptedRestart(runtime, ensemble, { situation, installation }))),
  });

  const drift: string[] = [];
  for (const host of hosts) if (!host.seen) drift.push(`${host.name}: ${host.unreachable}`);
  drift.push(...describeDrift(args, observed, leftDown !== undefined));
  if (leftDown) return { drift, leftDown };

  const emptied = await findEmptiedMembers(
    runtime,
    servers.map(({ data }) => data),
    installation,
  );
  drift.push(...emptied.map(describeEmptiedMember));
  for (const name of await listMembersToOpen(ensemble, servers.filter(isServing), situation))
    drift.push(`${name}: is still closed to clients`);
  for (const name of listDivertedMembers(forwarding, migrations, situation))
    drift.push(`${name}: still forwards its clients to the old ensemble`);
  return { drift, leftDown };
}

/** Whether a reachable member is configured to run the wanted release. The argument `origin` knows only the first release. */
export function isVersionConfigured(args: EnsembleArgs): Promise<boolean> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    const inspect = (name: string) => inspectInstallation(runtime.host(name), args);
    const installations = await askEach(runtime.hostNames, inspect, RETHROW_FAILED);
    return listEvidence(installations).some(({ versions }) => versions[0] === args.version);
  });
}
