/**
 * Asks the leading meta server of a Pegasus cluster for its settings, replica servers and tables, through Pegasus's
 * shell.
 */
import { ask } from "../../engine/ask";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ClusterState, MetaFacts } from "./facts";
import { formatShellFailure } from "./read/answer";
import { CLUSTER_STATE_QUERY } from "./read/cluster";
import { queryShell } from "./shell";
import type { ShellLocation } from "./shell-location";

export type ClusterReport =
  { readonly ok: true; readonly cluster: ClusterState } | { readonly ok: false; readonly reason: string };

/** @param metas the declared meta servers, among which the leader is looked up for `ClusterState.primary` */
export async function observeCluster(
  runtime: RuntimeContext,
  shell: ShellLocation,
  metas: readonly Pick<MetaFacts, "name" | "names">[] = [],
): Promise<ClusterReport> {
  const request = await ask(queryShell(runtime, shell, CLUSTER_STATE_QUERY));
  if (request.state === "unknown") return { ok: false, reason: request.error.text };
  const answer = request.value;
  if (!answer.ok) return { ok: false, reason: formatShellFailure(answer.failure) };
  const leaderAddress = answer.value.info.primaryMetaServer;
  const leader = metas.find(({ names }) => leaderAddress !== undefined && names.includes(leaderAddress));
  return { ok: true, cluster: { ...answer.value, primary: leader?.name } };
}
