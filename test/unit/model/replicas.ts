/**
 * Fakes of a replicated consumer on three hosts, or on a fleet: ClickHouse, Kafka or Pegasus's meta servers, as far as their
 * drivers can observe them. `test/e2e/clickhouse/` and `test/e2e/clients/forwarding.test.ts` run the real ClickHouse and Kafka.
 */
import type { Duplex } from "node:stream";
import { DEFAULT_META_PORT } from "../../../core/consumers/pegasus/config";
import { createSqlHttpStream } from "../clickhouse/fake-server";
import { closeSession, reconnectConsumer, stopConsumer } from "./clients";
import type { Cluster, Machine, ReplicaMachine } from "./cluster";
import { getClientAddresses, getLeader, getMembers } from "./cluster";
import { Disk } from "./disk";
import { NotModelled } from "./not-modelled";
import { splitHostAndPort } from "../../../core/host/host-and-port";

export const REPLICA_PROGRAMS = ["ClickHouse 25.8", "ClickHouse 18.16", "Kafka", "Pegasus"] as const;
export type ReplicaProgram = (typeof REPLICA_PROGRAMS)[number];

export const CLICKHOUSE_HTTP_PORT = 8123;
export const RESTART_COMMAND = "replica restart";
const STARTUP_MS = 5_000;
/** How long ClickHouse's tables are read-only after every new session, as if there were hundreds. */
const ACTIVATION_MS = 20_000;
const CLICKHOUSE_CONFIG = "/etc/clickhouse-server/config.xml";
const CLICKHOUSE_DATA_DIR = "/var/lib/clickhouse/";
export const KAFKA_CONFIG = "/etc/kafka/server.properties";
export const PEGASUS_CONFIG = "/pegasus/config.ini";
const HOSTS = [1, 2, 3].map((id) => ({ name: `replica${id}`, address: `10.0.0.4${id}`, shard: 0 }));

/** @param fleetSize the number of hosts, in shards of two. @default three hosts in one shard */
function listReplicaHosts(fleetSize?: number): typeof HOSTS {
  if (fleetSize === undefined) return HOSTS;
  return Array.from({ length: fleetSize }, (_, index) => ({
    name: `replica${index + 1}`,
    address: `10.0.1.${index + 1}`,
    shard: Math.floor(index / 2),
  }));
}

export function buildReplicaConsumer(program: ReplicaProgram, fleetSize?: number): object {
  const hosts = Object.fromEntries(
    listReplicaHosts(fleetSize).map(({ name, address }) => [name, { connection: { host: address } }]),
  );
  if (program === "Pegasus") {
    const shell = `run.sh shell --cluster ${HOSTS.map(({ name }) => `${name}:${DEFAULT_META_PORT}`).join()}`;
    const commands = { start: "meta start", stop: "meta stop", shell };
    return {
      name: "replicas",
      kind: "pegasus",
      method: "rolling",
      metas: hosts,
      configPath: PEGASUS_CONFIG,
      ...commands,
    };
  }
  return {
    name: "replicas",
    hosts,
    restart: RESTART_COMMAND,
    stop: "replica stop",
    ...(program === "Kafka"
      ? { kind: "kafka", configPath: KAFKA_CONFIG }
      : { kind: "clickhouse", canary: false }),
  };
}

/** Starts the replicas on the source. Kafka's controller is the first broker, which the default order would restart first. */
export function addReplicas(cluster: Cluster, program: ReplicaProgram, fleetSize?: number): void {
  const servers = getClientAddresses(cluster, "source");
  for (const [index, host] of listReplicaHosts(fleetSize).entries()) {
    const disk = new Disk();
    if (program === "Kafka")
      disk.write(KAFKA_CONFIG, `broker.id=${index}\nzookeeper.connect=${servers.join()}\n`);
    else if (program === "Pegasus")
      disk.write(
        PEGASUS_CONFIG,
        `[meta_server]\ncluster_root = /pegasus/onebox\n[zookeeper]\nhosts_list = ${servers.join()}\n`,
      );
    else disk.write(CLICKHOUSE_CONFIG, formatClickHouseConfig(servers));
    const replica: ReplicaMachine = {
      ...{
        ...host,
        disk,
        program,
        areWritersPaused: false,
        neverResumes: isClickHouse(program),
      },
      ...{ readyAt: 0, restarts: 0, isController: index === 0, leavesSessionOpen: program === "Pegasus" },
    };
    cluster.replicas.push(replica);
    loadConfiguration(cluster, replica, 1_000 + cluster.nextId++);
  }
  settleReplicas(cluster);
}

export function isReplica(machine: Machine): machine is ReplicaMachine {
  return "program" in machine;
}

function isClickHouse(program: ReplicaProgram): boolean {
  return program.startsWith("ClickHouse");
}

export function isReady({ process, readyAt }: ReplicaMachine): boolean {
  return process?.connection !== undefined && performance.now() >= readyAt;
}

function listShardReplicas({ replicas }: Cluster, { shard }: ReplicaMachine): ReplicaMachine[] {
  return replicas.filter((replica) => replica.shard === shard);
}

function listRunningShardReplicas(cluster: Cluster, replica: ReplicaMachine): ReplicaMachine[] {
  return listShardReplicas(cluster, replica).filter(({ outage }) => outage !== "powered off");
}

/** Starts the program of a host that was switched on again. */
export function bootReplica(cluster: Cluster, replica: ReplicaMachine): void {
  loadConfiguration(cluster, replica, 1_000 + cluster.nextId++);
}

/** The session of a host without power expires, which the model does at once. */
function expireSession(cluster: Cluster, replica: ReplicaMachine): void {
  const { lastSession } = replica;
  replica.lastSession = undefined;
  if (lastSession && getLeader(cluster, lastSession.side)?.process?.tree.sessions.has(lastSession.id))
    closeSession(cluster, lastSession.side, lastSession.id);
}

function getTablePath({ shard }: ReplicaMachine): string {
  return `/clickhouse/${shard}/events`;
}

export function restartReplica(cluster: Cluster, replica: ReplicaMachine): void {
  const peers = listRunningShardReplicas(cluster, replica).filter((peer) => peer !== replica);
  // A replica that has no ZooKeeper while its writers are paused has nothing to lose.
  const isIdle = replica.areWritersPaused && !replica.process?.connection;
  if (!isIdle && !peers.every(isReady))
    cluster.violations.add(`${replica.name} was restarted while another replica was not ready`);
  if (replica.isController && !isClickHouse(replica.program) && peers.length > 0)
    [replica.isController, peers[0]!.isController] = [false, true];
  replica.restarts++;
  replica.restartedAt = Date.now();
  if (!cluster.areReplicasInstant) replica.readyAt = performance.now() + STARTUP_MS;
  loadConfiguration(cluster, replica, 1_000 + cluster.nextId++);
}

export function reloadReplica(cluster: Cluster, replica: ReplicaMachine): void {
  if (replica.process) loadConfiguration(cluster, replica, replica.process.pid);
}

/** Lets the replicas notice changed files and lost connections. */
export function settleReplicas(cluster: Cluster): void {
  for (const replica of cluster.replicas) {
    if (replica.outage === "powered off") {
      expireSession(cluster, replica);
      continue;
    }
    const { program, disk, process, lastSession } = replica;
    if (isClickHouse(program) && replica.mergedConfig !== disk.stat(CLICKHOUSE_CONFIG)) {
      replica.mergedConfig = disk.stat(CLICKHOUSE_CONFIG);
      // Every version merges a changed file at once, but only a modern one acts on its ZooKeeper section.
      const merged = `<!--\n${CLICKHOUSE_CONFIG} -->\n${String(disk.read(CLICKHOUSE_CONFIG))}`;
      disk.write(`${CLICKHOUSE_DATA_DIR}preprocessed_configs/config.xml`, merged);
      if (
        program === "ClickHouse 25.8" &&
        readConfiguredServers(replica).join() !== process!.servers.join()
      ) {
        const mustBeReady = replica.areWritersPaused ? [replica] : listRunningShardReplicas(cluster, replica);
        if (process!.connection && !mustBeReady.every(isReady))
          cluster.violations.add(`${replica.name} was reloaded while tables were being activated`);
        loadConfiguration(cluster, replica, process!.pid);
      }
    }
    if (isAwaitingAnswer(cluster, replica)) {
      replica.process = { ...replica.process!, connection: undefined };
      continue;
    }
    if (!replica.process) continue;
    reconnectConsumer(cluster, replica);
    const { session, connection } = replica.process;
    const server = cluster.servers.find(({ name }) => name === connection?.server);
    if (!server) continue;
    replica.lastSession = {
      id: session!,
      side: server.side,
      server: server.name,
      dialled: connection!.dialled,
    };
    if (lastSession && lastSession.id !== session && isClickHouse(program) && !cluster.areReplicasInstant)
      replica.readyAt = Math.max(replica.readyAt, performance.now() + ACTIVATION_MS);
    if (!lastSession || lastSession.id === session || !server.process!.tree.sessions.has(lastSession.id))
      continue;
    // A session that is abandoned on its own ensemble expires there, which is not the cutover's concern.
    if (lastSession.side === server.side) closeSession(cluster, server.side, lastSession.id);
    else cluster.violations.add(`the abandoned session of ${replica.name} has survived the cutover`);
  }
}

/** ClickHouse waits 10 s for a silent server before it gives up its session, which is longer than a cutover. */
function isAwaitingAnswer(cluster: Cluster, replica: ReplicaMachine): boolean {
  const { neverResumes, lastSession, process } = replica;
  if (!neverResumes || !lastSession || lastSession.id !== process!.session) return false;
  const members = getMembers(cluster, lastSession.side);
  const isStillConnected = members.some(({ name, process }) => name === lastSession.server && process);
  return isStillConnected && members.some(({ process }) => process?.isFrozen);
}

export function readConfiguredServers({ program, disk }: ReplicaMachine): string[] {
  if (program === "Kafka")
    return /zookeeper.connect=(.*)/.exec(String(disk.read(KAFKA_CONFIG)))![1]!.split(",");
  if (program === "Pegasus")
    return /hosts_list = (.*)/.exec(String(disk.read(PEGASUS_CONFIG)))![1]!.split(",");
  const nodes = String(disk.read(CLICKHOUSE_CONFIG)).matchAll(/<host>(.*?)<\/host>\s*<port>(\d+)</g);
  return [...nodes].map(([, host, port]) => `${host}:${port}`);
}

function loadConfiguration(cluster: Cluster, replica: ReplicaMachine, pid: number): void {
  stopConsumer(cluster, replica);
  const servers = readConfiguredServers(replica);
  const isRejected = replica.rejectedServer !== undefined && servers.includes(replica.rejectedServer);
  replica.process = isRejected ? undefined : { pid, servers };
  if (replica.program === "Pegasus")
    replica.meta = { config: replica.disk.stat(PEGASUS_CONFIG), level: "steady" };
}

function formatClickHouseConfig(servers: readonly string[]): string {
  const nodes = servers
    .map((server) => splitHostAndPort(server))
    .map(([host, port]) => `<node><host>${host}</host><port>${port}</port></node>`);
  return `<clickhouse><zookeeper>${nodes.join("")}</zookeeper></clickhouse>\n`;
}

export function acceptClickHouseClient(cluster: Cluster, replica: ReplicaMachine): Duplex {
  return createSqlHttpStream((sql) => {
    const rows = answerSql(cluster, replica, sql);
    return rows instanceof Error ? rows : rows.map((row) => `${row.join("\t")}\n`).join("");
  });
}

function answerSql(
  cluster: Cluster,
  replica: ReplicaMachine,
  sql: string,
): (string | number | bigint)[][] | Error {
  const { name, program, process } = replica;
  const isOld = program === "ClickHouse 18.16";
  const { session, connection } = process!;
  if (sql === "SELECT 1") return [[1]];
  if (sql === "SELECT version()") return [[isOld ? "18.16.1" : "25.8.2.1"]];
  if (sql === "SELECT uptime()") return [[Math.floor((Date.now() - (replica.restartedAt ?? 0)) / 1000)]];
  if (sql.endsWith("host_name, port FROM system.clusters")) {
    const members = cluster.replicas.filter((member) => !replica.forgottenMembers?.includes(member.name));
    return members.map((member) => ["main", member.name, 9000]);
  }
  if (/system\.query_log/.test(sql) || (isOld && /system\.(disks|zookeeper_connection)/.test(sql)))
    return new Error("Code: 60. no such table");
  if (sql.includes("system.zookeeper_connection") && (connection || isAwaitingAnswer(cluster, replica)))
    return [["default", ...splitHostAndPort(replica.lastSession!.dialled), session!]];
  if (sql.includes("system.zookeeper") && !connection)
    return new Error("Code: 999. all connection tries failed");
  if (sql.startsWith("SELECT count() FROM system.zookeeper ")) return [[1]];
  if (sql.includes("system.disks")) return [[CLICKHOUSE_DATA_DIR]];
  if (sql.startsWith("SELECT engine FROM system.databases")) return [["Atomic"]];
  if (sql.startsWith("SELECT data_path")) return [[`${CLICKHOUSE_DATA_DIR}data/system/`]];
  if (sql.startsWith("SELECT replica_path")) return [[`${getTablePath(replica)}/replicas/${name}`]];
  if (sql.startsWith("SELECT DISTINCT zookeeper_path")) return [[getTablePath(replica)]];
  if (sql.includes("FROM system.replicas")) {
    const isReadonly = Number(!isReady(replica));
    const shard = listShardReplicas(cluster, replica);
    const counts = [shard.filter(isReady).length, shard.length];
    return [["db", "events", isReadonly, isReadonly, ...counts, getTablePath(replica), name]];
  }
  if (/^(SYSTEM RELOAD CONFIG|EXISTS TABLE|SELECT engine)|system\.(settings|tables)/.test(sql)) return [];
  throw new NotModelled(`the statement ${sql}`, "answerSql in replicas.ts");
}

export interface ReplicaZnode {
  readonly data?: object;
  readonly children?: readonly string[];
  readonly ephemeralOwner?: bigint;
}

/** Returns one of the replicas' znodes, which are derived from their processes rather than stored in the fake tree. */
export function readReplicaZnode(
  { replicas, kafkaConfigs }: Cluster,
  path: string,
): ReplicaZnode | undefined {
  const listIds = (isListed: (replica: ReplicaMachine) => boolean) =>
    replicas.flatMap((replica, id) => (isListed(replica) ? id : []));
  const [controller] = listIds(({ isController }) => isController);
  const znodes: Record<string, ReplicaZnode> = {
    "/controller": { data: { brokerid: controller } },
    "/brokers/ids": { children: listIds(({ process }) => process?.session !== undefined).map(String) },
    "/brokers/topics": { children: ["events"] },
    "/brokers/topics/events": { data: { partitions: { 0: listIds(() => true) } } },
    "/brokers/topics/events/partitions/0/state": { data: { leader: controller, isr: listIds(isReady) } },
  };
  const config = kafkaConfigs?.[path];
  if (config) return { data: { version: 1, config } };
  const owner = replicas.find(
    (replica) => path === `${getTablePath(replica)}/replicas/${replica.name}/is_active`,
  );
  return owner ? { ephemeralOwner: owner.process?.session } : znodes[path];
}
