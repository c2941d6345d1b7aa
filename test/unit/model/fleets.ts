/** Fleets of a consumer's hosts with paused writers, and what the tests of their deferral share. */
import { prepareCluster } from "./scenarios";
import { runPulumiUp, runStatus, type Command } from "./operator";
import { consumerSchema } from "../../../core/consumers/drivers";
import type { ActiveSide } from "../../../core/engine/operation";
import { getClientAddresses, type Cluster } from "./cluster";
import { createPowerOffFault } from "./faults";
import { buildReplicaConsumer, KAFKA_CONFIG, readConfiguredServers, type ReplicaProgram } from "./replicas";

const FLEET_SIZE = 6;

export const WRITERS = {
  pause: [{ run: "replicas pause", on: "replica1" }],
  resume: [{ run: "replicas resume", on: "replica1" }],
};

export interface Fleet {
  readonly title: string;
  readonly program: ReplicaProgram;
  readonly strategy: "live" | "snapshot";
  /** @default 6 */
  readonly size?: number;
  /** Changes the program's usual declaration. @default no change */
  readonly declare?: (usual: object) => object;
  readonly kafkaConfigs?: Cluster["kafkaConfigs"];
}

export function declareAsGeneric({ configPath: _, ...usual }: { readonly configPath?: string }): object {
  const files = [{ path: KAFKA_CONFIG, key: "zookeeper.connect" }];
  return { ...usual, kind: "generic", files, health: "replica health", order: ["replica4"] };
}

export const CLICKHOUSE: Fleet = { title: "ClickHouse 25.8", program: "ClickHouse 25.8", strategy: "live" };

export const KAFKA: Fleet = { title: "Kafka", program: "Kafka", strategy: "live" };

export const MIN_TWO_IN_SYNC = { "/config/topics/events": { "min.insync.replicas": "2" } };
export const UNCLEAN_BY_DEFAULT = {
  "/config/brokers/<default>": { "unclean.leader.election.enable": "true" },
};

export const FLEETS: readonly Fleet[] = [
  CLICKHOUSE,
  { title: "ClickHouse 18.16 by snapshot", program: "ClickHouse 18.16", strategy: "snapshot" },
  KAFKA,
  { title: "Kafka by snapshot", program: "Kafka", strategy: "snapshot" },
  { title: "a generic consumer", program: "Kafka", strategy: "live", declare: declareAsGeneric },
];

/** Starts a fleet with paused writers in shards of two. @returns the cluster, and a builder of its commands */
export async function prepareFleet({
  program,
  strategy,
  size = FLEET_SIZE,
  declare = (usual) => usual,
  kafkaConfigs,
}: Fleet) {
  const forwards = strategy === "live";
  const setup = { strategy, forwards, hasConsumer: false, replicas: program, fleetSize: size };
  const cluster = await prepareCluster({ ...setup, title: "", to: "target", surroundings: "configured" });
  cluster.areReplicasInstant = true;
  cluster.kafkaConfigs = kafkaConfigs;
  const buildCommand = (active: ActiveSide, { givenUp = "", finalized = false } = {}): Command => {
    const usual = buildReplicaConsumer(program, size) as { readonly hosts: object };
    const hosts = Object.fromEntries(Object.entries(usual.hosts).filter(([name]) => name !== givenUp));
    const consumers = [consumerSchema.parse(declare({ ...usual, hosts, writers: WRITERS }))];
    return { ...setup, active, configure: (args) => ({ ...args, consumers, finalized }) };
  };
  return { cluster, buildCommand };
}

export function powerOff(cluster: Cluster, ...names: string[]): void {
  createPowerOffFault(...names).begin(cluster, "source");
}

export function listReplicasNotOn(cluster: Cluster, side: ActiveSide): string[] {
  const wanted = getClientAddresses(cluster, side).join();
  const others = cluster.replicas.filter(
    (replica) =>
      readConfiguredServers(replica).join() !== wanted || replica.process?.servers.join() !== wanted,
  );
  return others.map(({ name }) => name);
}

/** Powers the hosts off as soon as the repointing is in the journal. */
export function dieDuringRepointing(cluster: Cluster, command: Command, ...names: string[]): Command {
  const countRepointings = () => {
    const { disk } = cluster.servers[0]!;
    const journals = disk.listByAge(/journal\.jsonl$/).map((path) => String(disk.read(path)));
    return journals.join().split('"kind":"repoint"').length;
  };
  const before = countRepointings();
  return { ...command, atCrashPoint: () => countRepointings() > before && powerOff(cluster, ...names) };
}

async function listDeferredInStatus(cluster: Cluster, command: Command): Promise<string[]> {
  const { findings } = await runStatus(cluster, command);
  return findings.flatMap(({ text }) => /^(\S+): deferred while it was down or broken/.exec(text)?.[1] ?? []);
}

export async function expectDeferred(
  cluster: Cluster,
  command: Command,
  names: readonly string[],
): Promise<void> {
  expect(await runPulumiUp(cluster, command)).toBeUndefined();
  expect(listReplicasNotOn(cluster, command.active)).toEqual(names);
  expect(cluster.replicas.some(({ areWritersPaused }) => areWritersPaused)).toBe(false);
  expect(await listDeferredInStatus(cluster, command)).toEqual(names);
  expect([...cluster.violations]).toEqual([]);
}
