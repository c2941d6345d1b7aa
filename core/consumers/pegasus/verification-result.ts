/**
 * The outcome of observing a repointed Pegasus cluster once (`verify.ts`): a success, or a failure that waiting may or
 * may not cure.
 */
import type { Observation } from "../../engine/step";
import type { ClusterState } from "./facts";
import type { App } from "./read/apps";
import type { MetaLevel } from "./read/meta-level";
import { listAliveAddresses } from "./read/nodes";

/** What was compared, for the report. */
export type ClusterVerification = {
  readonly hostsList: string;
  readonly primary?: string;
  readonly level: MetaLevel;
  readonly nodesAlive: number;
  readonly tables: number;
  /** Whether the values of the envs were compared, and if not, why. */
  readonly envs: string;
  readonly partitionsFullyHealthy: number;
};

/** If `done`, the result is what was compared. Otherwise `found` says what is wrong. */
export type ClusterObservation = Observation<ClusterVerification> & {
  /**
   * Set if waiting cannot remove the difference, because the operator has to change a table or restart a meta server.
   */
  readonly isPermanent?: boolean;
  /** What the leading meta has reported, if it runs on the destination. */
  readonly cluster?: ClusterState;
};

const MAX_DIFFERENCES_SHOWN = 5;

export function listUserTables({ apps }: ClusterState): App[] {
  return apps.filter((app) => app.status !== "DROPPED");
}

export function toSuccess(
  cluster: ClusterState,
  { envs }: Pick<ClusterVerification, "envs">,
): ClusterObservation {
  const live = listUserTables(cluster);
  const verification = {
    hostsList: cluster.info.zookeeperHosts,
    primary: cluster.info.primaryMetaServer,
    level: cluster.info.level,
    nodesAlive: listAliveAddresses(cluster.nodes).length,
    tables: live.length,
    envs,
    partitionsFullyHealthy: live.reduce((sum, app) => sum + app.partitions, 0),
  };
  const text = `${verification.primary} leads, level ${verification.level}, ${verification.nodesAlive} nodes ALIVE, ${verification.tables} tables with ${verification.partitionsFullyHealthy} partitions fully healthy`;
  return { done: true, found: text, result: verification };
}

export function toFailure(differences: readonly string[]): ClusterObservation {
  return { done: false, found: differences.slice(0, MAX_DIFFERENCES_SHOWN).join("; ") };
}

export function toPermanentFailure(differences: readonly string[]): ClusterObservation {
  return { ...toFailure(differences), isPermanent: true };
}
