/**
 * The first part of verifying a repointed Pegasus cluster (`verify.ts`): every meta server ("meta") must run on the
 * destination ensemble, and the leader must report that ensemble and the recorded root.
 */
import { requestEach } from "../../engine/concurrently";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ClusterState } from "./facts";
import { observeLoadedConfig } from "./loaded-config";
import { observeCluster } from "./query-cluster";
import type { ClusterRecord } from "./record";
import { namesDestination, type Repointing } from "./repointing";
import type { MetaPort } from "./running-metas";
import type { ShellLocation } from "./shell-location";
import { toFailure, toPermanentFailure, type ClusterObservation } from "./verification-result";

export interface ExpectedCluster {
  readonly repointing: Repointing;
  readonly shell: ShellLocation;
  readonly metas: readonly MetaPort[];
  /** The cluster's state before its metas were stopped or restarted. */
  readonly record?: ClusterRecord;
}

type DestinationCheck =
  | { readonly ok: true; readonly cluster: ClusterState }
  | { readonly ok: false; readonly failure: ClusterObservation };

export async function observeClusterOnDestination(
  runtime: RuntimeContext,
  expected: ExpectedCluster,
): Promise<DestinationCheck> {
  const { stopped, misconfigured } = await observeMetaProcesses(runtime, expected);
  // A running meta never rereads its configuration, whereas a supervisor may still start a stopped meta.
  if (misconfigured.length > 0) return { ok: false, failure: toPermanentFailure(misconfigured) };
  if (stopped.length > 0) return { ok: false, failure: toFailure(stopped) };

  const report = await observeCluster(runtime, expected.shell);
  if (!report.ok) return { ok: false, failure: toFailure([report.reason]) };
  const differences = await compareReportedLocation(runtime, expected, report.cluster);
  if (differences.length > 0) return { ok: false, failure: toPermanentFailure(differences) };
  return report;
}

/** Describes each meta that does not run, and each that has loaded a wrong configuration. */
async function observeMetaProcesses(runtime: RuntimeContext, expected: ExpectedCluster) {
  const processes = await requestEach(expected.metas, async ({ name, port }) => {
    const host = runtime.host(name);
    const loaded = await observeLoadedConfig(host, port, expected.repointing);
    if (!loaded) return undefined;
    const usesDestination = await namesDestination(loaded.hostsList, expected.repointing, { runtime, host });
    return { ...loaded, usesDestination };
  });
  const stopped: string[] = [];
  const misconfigured: string[] = [];
  for (const [{ name }, loaded] of processes) {
    if (!loaded) stopped.push(`${name} does not run`);
    else if (!loaded.usesDestination) misconfigured.push(`${name} runs with hosts_list ${loaded.hostsList}`);
    else if (loaded.recover) misconfigured.push(`${name} runs with recover_from_replica_server = true`);
  }
  return { stopped, misconfigured };
}

/** Describes how the ensemble and the root that the leader reports differ from the expected ones. */
async function compareReportedLocation(
  runtime: RuntimeContext,
  expected: ExpectedCluster,
  { info }: ClusterState,
): Promise<string[]> {
  const { zookeeperHosts, zookeeperRoot } = info;
  // Compare the reported `hosts_list` on every meta's host: any meta may lead, and their files may name the servers
  // differently.
  const matchesPerMeta = await Promise.all(
    expected.metas.map(({ name }) =>
      namesDestination(zookeeperHosts, expected.repointing, { runtime, host: runtime.host(name) }),
    ),
  );
  const root = expected.record?.root ?? zookeeperRoot;
  const differences: string[] = [];
  if (zookeeperRoot !== root) differences.push(`zookeeper_root is ${zookeeperRoot}, expected ${root}`);
  if (!matchesPerMeta.includes(true)) differences.push(`zookeeper_hosts is ${zookeeperHosts}`);
  return differences;
}
