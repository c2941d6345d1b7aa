/**
 * The driver for Kafka brokers. With forwarding, the brokers keep working and are restarted one at a time,
 * each once no partition is under-replicated. The controller goes last, so that its role moves only once. Without
 * forwarding, the brokers are stopped before the move, because a controlled shutdown needs ZooKeeper.
 */
import { posix } from "node:path";
import { listHostNames } from "../../arguments/hosts";
import { ask, assumeIfUnknown } from "../../engine/ask";
import { defineProblem, formatHostList, getFailureReason, MigrationError } from "../../engine/errors";
import { advise, repair, SAME_COMMAND } from "../../engine/remedy";
import type { Observation } from "../../engine/step";
import type { Host } from "../../host/contract";
import { ANY_PORT, holdsServerPort, type Program } from "../../host/programs";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { findDownHosts } from "../down-hosts";
import type { ConsumerContext, ConsumerDriver, HostContext, RecognizedConsumer } from "../driver";
import { defineGenericDriver } from "../generic/define-driver";
import { listDeclaredFiles } from "../generic/files";
import type { Facts, KindFacts, RestartRisk } from "../generic/observe";
import { discoverServiceCommands } from "../generic/service-commands";
import { checkSingleRoot } from "../single-root";
import type { MissingStandIns } from "../steps/service-health";
import { kafkaSchema, MAIN_CLASS, type KafkaArgs } from "./args";
import { readBroker, readBrokerPorts } from "./broker";
import { readCluster } from "./cluster";
import {
  explainUnhealthy,
  listAbsentBrokers,
  mayElectStaleReplica,
  predictRestartEffect,
  type RestartEffect,
} from "./health";

export const kafka: ConsumerDriver<KafkaArgs, Facts> & { readonly schema: typeof kafkaSchema } = {
  ...defineGenericDriver<KafkaArgs, typeof kafkaSchema>(kafkaSchema, {
    listFiles: ({ configPath: path }) =>
      listDeclaredFiles({ files: [{ path, key: "zookeeper.connect", format: "properties" }] }),
    health: {
      describe: () => "registered, and no partition under-replicated",
      observe: observeBrokerHealth,
      findMissingStandIns,
    },
    observe: observeCluster,
    needsZooKeeperToStop: true,
  }),
  recognize: recognizeBroker,
};

async function observeBrokerHealth(
  { runtime, host, consumer }: HostContext<KafkaArgs>,
  { serving }: { readonly serving: Ensemble },
): Promise<Observation<never>> {
  const broker = await readBroker(host, consumer.configPath);
  const cluster = await readCluster(serving, broker.chroot);
  // A broker whose host is down is excused. Probing the hosts takes time, so do it only if other brokers are missing.
  const lacksOtherBrokers = cluster.brokers.includes(broker.id) && listAbsentBrokers(cluster).length > 0;
  const downHosts = lacksOtherBrokers ? await findDownHosts(runtime, listHostNames(consumer.hosts)) : [];
  const reason = explainUnhealthy(broker, cluster, downHosts.length);
  return { done: reason === undefined, found: reason ?? "healthy" };
}

/** @returns undefined if every partition can do without this broker while it restarts */
async function findMissingStandIns({
  runtime,
  host,
  consumer,
  to,
}: HostContext<KafkaArgs>): Promise<MissingStandIns | undefined> {
  const broker = await readBroker(host, consumer.configPath);
  const effect = predictRestartEffect(broker, await readCluster(to, broker.chroot));
  if (effect === undefined) return undefined;
  const downHosts = await findDownHosts(runtime, listHostNames(consumer.hosts));
  return { downHosts, mayLoseWrites: effect === "unclean election" };
}

/** Observes the whole cluster for a plan. A state that cannot be read is reported as unhealthy. */
async function observeCluster(context: ConsumerContext<KafkaArgs>): Promise<KindFacts> {
  try {
    return await readClusterFacts(context);
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    const reason = `its state cannot be read: ${getFailureReason(error)}`;
    return { doubts: [unhealthyClusterProblem(context.consumer.name, reason)] };
  }
}

async function readClusterFacts(context: ConsumerContext<KafkaArgs>): Promise<KindFacts> {
  const { runtime, consumer, downHosts = [] } = context;
  const brokers = await Promise.all(
    listHostNames(consumer.hosts).map(async (host) => ({
      host,
      ...(await readBroker(runtime.host(host), consumer.configPath)),
    })),
  );
  const roots = brokers.map(({ host, chroot }) => ({ host, root: chroot || "/" }));
  const rootProblems = checkSingleRoot(consumer.name, "chroot in zookeeper.connect", roots);
  if (rootProblems.length > 0) return { doubts: rootProblems };

  const cluster = await readCluster(getServingEnsemble(context), brokers[0]?.chroot ?? "");
  const unhealthyReasons = new Set<string>();
  const restartRisks: RestartRisk[] = [];
  for (const broker of brokers) {
    const reason = explainUnhealthy(broker, cluster, downHosts.length);
    if (reason !== undefined) unhealthyReasons.add(reason);
    const effect = downHosts.length > 0 ? predictRestartEffect(broker, cluster) : undefined;
    if (effect) restartRisks.push(toRestartRisk(broker.host, effect, downHosts));
  }
  // Once a move has stopped the brokers, a refusal would only prolong their outage.
  const isBeforeStop = context.operation === "move" && context.past.precedingMove.kind !== "fenced";
  const isStopUnsafe = isBeforeStop && downHosts.length > 0 && mayElectStaleReplica(brokers, cluster);
  return {
    restartRisks,
    fenceRefusal: isStopUnsafe ? staleLeaderProblem(consumer.name, downHosts) : undefined,
    doubts: [...unhealthyReasons].map((reason) => unhealthyClusterProblem(consumer.name, reason)),
    active: brokers.filter(({ id }) => id === cluster.controller).map(({ host }) => host),
  };
}

/**
 * Returns the ensemble that has the cluster's current metadata. While a move is planned, that is still `from`. While a
 * repointing is planned, it is `to` if the journal shows that the data has moved.
 */
function getServingEnsemble({ operation, past, from, to }: ConsumerContext<KafkaArgs>): Ensemble {
  if (operation === "move") return from;
  const wasCutOffByMove = past.precedingMove.kind === "fenced";
  const usesDestination = past.precedingMove.kind === "forwarded" || past.placement.on === to.side;
  return wasCutOffByMove || usesDestination ? to : from;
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

const unhealthyClusterProblem = defineProblem("kafka-unhealthy", (name: string, reason: string) => ({
  where: `consumers.${name}`,
  message:
    `the cluster is not known to be healthy: ${reason}. ` +
    "Every broker whose host is up must be registered, and its replicas in sync, before a broker is restarted.",
  fix: "Repair the cluster first: see kafka-topics.sh --describe --under-replicated-partitions. Or correct the Kafka consumer's hosts (all brokers) and configPath (their server.properties).",
}));

/** Recognizes `java … kafka.Kafka server.properties`, unless `--override` replaces the connect string in that file. */
async function recognizeBroker(program: Program, host: Host): Promise<RecognizedConsumer | undefined> {
  const { name, args, pid, user } = program;
  const [file, ...overrides] = args.slice(args.indexOf(MAIN_CLASS) + 1);
  if (name !== MAIN_CLASS || file === undefined) return undefined;
  if (overrides.some((arg) => arg.includes("zookeeper.connect="))) return undefined;
  const { stdout: directory } = await host.run(["readlink", `/proc/${pid}/cwd`], { onlyReads: true });
  const configPath = posix.resolve(directory.trim(), file);
  const ports = assumeIfUnknown(await ask(readBrokerPorts(host, configPath, overrides)), [ANY_PORT]);
  if (!holdsServerPort(program, ports)) return undefined;
  const { commands, questions } = await discoverServiceCommands(host, program, "a broker");
  const broker = assumeIfUnknown(await ask(readBroker(host, configPath)), undefined);
  return {
    hostsKey: "hosts",
    cluster: { id: broker?.chroot },
    args: {
      kind: "kafka",
      configPath,
      runAs: user,
      ...commands,
    },
    questions,
  };
}
