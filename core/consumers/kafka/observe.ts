/**
 * Observes a Kafka cluster as a whole, before a move or a repointing is planned. It reads each broker's server.properties, and the
 * cluster's metadata in ZooKeeper, and answers four questions. `../generic/check.ts` decides which answers refuse the plan.
 *
 * | fact           | question                                                                         |
 * | -------------- | -------------------------------------------------------------------------------- |
 * | `doubts`       | Is the cluster unhealthy?                                                        |
 * | `restartRisks` | If some hosts are down, what harm would the restart of each remaining broker do? |
 * | `fenceRefusal` | If some hosts are down, could stopping all remaining brokers lose writes?        |
 * | `active`       | Which broker is the controller, and should therefore be restarted last?          |
 */
import { listHostNames } from "../../arguments/hosts";
import {
  defineProblem,
  formatHostList,
  getFailureReason,
  MigrationError,
  type Problem,
} from "../../engine/errors";
import { advise, repair, SAME_COMMAND } from "../../engine/remedy";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import type { ConsumerContext } from "../driver";
import type { KindFacts, RestartRisk } from "../generic/observe";
import { checkSingleRoot } from "../single-root";
import type { KafkaArgs } from "./args";
import { readBroker, type Broker } from "./broker";
import { readCluster, type Cluster } from "./cluster";
import { explainUnhealthy, mayElectStaleReplica, predictRestartEffect, type RestartEffect } from "./health";

type Context = ConsumerContext<KafkaArgs>;

interface BrokerOnHost extends Broker {
  readonly host: string;
}

interface ClusterState {
  /** The brokers whose hosts are up. */
  readonly brokers: readonly BrokerOnHost[];
  readonly downHosts: readonly string[];
  readonly cluster: Cluster;
}

/** A cluster whose state cannot be read is reported as unhealthy. */
export async function observeCluster(context: Context): Promise<KindFacts> {
  try {
    return await readClusterFacts(context);
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    const reason = `its state cannot be read: ${getFailureReason(error)}`;
    return {
      doubts: [unhealthyClusterProblem(context.consumer.name, reason)],
      fenceRefusal: checkUnreadClusterMayStop(context),
    };
  }
}

async function readClusterFacts(context: Context): Promise<KindFacts> {
  const { consumer, downHosts = [] } = context;
  const brokers = await Promise.all(
    listHostNames(consumer.hosts).map((host) => readBrokerOnHost(context, host)),
  );

  // Brokers with different chroots are not one cluster.
  const roots = brokers.map(({ host, chroot }) => ({ host, root: chroot || "/" }));
  const rootProblems = checkSingleRoot(consumer.name, "chroot in zookeeper.connect", roots);
  if (rootProblems.length > 0)
    return { doubts: rootProblems, fenceRefusal: checkUnreadClusterMayStop(context) };

  const cluster = await readCluster(getServingEnsemble(context), brokers[0]?.chroot ?? "");
  const state = { brokers, downHosts, cluster };
  return {
    doubts: listUnhealthyReasons(state).map((reason) => unhealthyClusterProblem(consumer.name, reason)),
    restartRisks: listRestartRisks(state),
    fenceRefusal: checkAllBrokersMayStop(context, state),
    active: brokers.filter(({ id }) => id === cluster.controller).map(({ host }) => host),
  };
}

async function readBrokerOnHost({ runtime, consumer }: Context, host: string): Promise<BrokerOnHost> {
  return { host, ...(await readBroker(runtime.host(host), consumer.configPath)) };
}

/** Returns the ensemble that has the cluster's current metadata. */
function getServingEnsemble({ operation, past, from, to }: Context): Ensemble {
  if (operation === "move") return from;
  // A repointing is also planned in the preview, before its move has run.
  const hasMoveFinished = past.precedingMove.kind !== "none";
  const isAlreadyRepointed = past.placement.on === to.side;
  return hasMoveFinished || isAlreadyRepointed ? to : from;
}

/** Several brokers may give the same reason, which is listed once. */
function listUnhealthyReasons({ brokers, cluster, downHosts }: ClusterState): string[] {
  const reasons = brokers.map((broker) => explainUnhealthy(broker, cluster, downHosts.length));
  return [...new Set(reasons)].filter((reason) => reason !== undefined);
}

function listRestartRisks({ brokers, cluster, downHosts }: ClusterState): RestartRisk[] {
  if (downHosts.length === 0) return [];
  const risks: RestartRisk[] = [];
  for (const broker of brokers) {
    const effect = predictRestartEffect(broker, cluster);
    if (effect) risks.push(toRestartRisk(broker.host, effect, downHosts));
  }
  return risks;
}

function toRestartRisk(host: string, effect: RestartEffect, downHosts: readonly string[]): RestartRisk {
  switch (effect) {
    case "below minimum":
      return {
        host,
        outage: "some partitions fall below min.insync.replicas, and refuse writes with acks=all",
      };
    case "offline":
      return { host, outage: "some partitions have no replica left, and are offline" };
    case "unclean election":
      return {
        host,
        outage: "an unclean leader election could lose writes, so the rolling restart stops before that host",
        refusal: uncleanElectionProblem(host, downHosts),
      };
  }
}

/** If a host that is down returned while all other brokers are stopped, its outdated replicas might become the leaders. */
function checkAllBrokersMayStop(
  context: Context,
  { brokers, cluster, downHosts }: ClusterState,
): Problem | undefined {
  if (downHosts.length === 0) return undefined;
  if (isStopStillAhead(context) && mayElectStaleReplica(brokers, cluster))
    return staleLeaderProblem(context.consumer.name, downHosts);
  return undefined;
}

/** Without the cluster's state, any topic may allow an unclean election. */
function checkUnreadClusterMayStop(context: Context): Problem | undefined {
  const { consumer, downHosts = [] } = context;
  if (downHosts.length === 0 || !isStopStillAhead(context)) return undefined;
  return staleLeaderUnknownProblem(consumer.name, downHosts);
}

/** Once a move has stopped the brokers, a refusal would only prolong their outage. */
function isStopStillAhead({ operation, past }: Context): boolean {
  return operation === "move" && past.precedingMove.kind !== "fenced";
}

const uncleanElectionProblem = defineProblem(
  "kafka-unclean-election",
  (host: string, downHosts: readonly string[]) => ({
    where: host,
    message:
      "this broker has the last in-sync replica of a partition that may elect an unclean leader. " +
      `If ${formatHostList(downHosts)} returned while this broker restarts, acknowledged writes would be lost.`,
    ...advise`Bring ${repair(downHosts, "what is down")} back, and run ${SAME_COMMAND} again. Or set
    unclean.leader.election.enable=false on the under-replicated topics, with kafka-configs.sh.`,
  }),
);

const staleLeaderProblem = defineProblem(
  "kafka-stale-leader",
  (name: string, downHosts: readonly string[]) => ({
    where: `consumers.${name}`,
    message:
      "this move stops every broker, and an under-replicated partition may elect an unclean leader. " +
      `If ${formatHostList(downHosts)} returned before the others, acknowledged writes would be lost.`,
    ...advise`Bring ${repair(downHosts, "what is down")} back, and run ${SAME_COMMAND} again. Or set
    unclean.leader.election.enable=false on the under-replicated topics, with kafka-configs.sh.`,
  }),
);

const staleLeaderUnknownProblem = defineProblem(
  "kafka-stale-leader-unknown",
  (name: string, downHosts: readonly string[]) => ({
    where: `consumers.${name}`,
    message:
      "this move stops every broker, and Kafka's state cannot be read to rule out an unclean leader election. " +
      `If ${formatHostList(downHosts)} returned before the others, acknowledged writes could be lost.`,
    ...advise`Bring ${repair(downHosts, "what is down")} back, and run ${SAME_COMMAND} again. Or keep it switched off, and take
    it out of the consumer's hosts for this move. The other brokers then start, but fail their health check. To finish, declare
    the host again, and repeat the command.`,
  }),
);

const unhealthyClusterProblem = defineProblem("kafka-unhealthy", (name: string, reason: string) => ({
  where: `consumers.${name}`,
  message:
    `the cluster is not known to be healthy: ${reason}. ` +
    "Every broker whose host is up must be registered, and its replicas in sync, before a broker is restarted.",
  fix: "Repair the cluster first: see kafka-topics.sh --describe --under-replicated-partitions. Or correct the Kafka consumer's hosts (all brokers) and configPath (their server.properties).",
}));
