/** Looks at a ClickHouse replica set: its configuration, its version, and the state of its replicas. */
import { namesOf } from "../arguments/hosts";
import { EditError } from "../editors/errors";
import type { Complaint } from "../engine/errors";
import { UserError } from "../engine/errors";
import { readCutOff } from "../journal/in-place";
import { complainReplace } from "../journal/replaceable";
import type { HostAccess, World } from "../transports/contract";
import { addressOf } from "../zookeeper/desired";
import { readNodes, type ConfigLocation } from "./config-file";
import type { ClickHouseDesired } from "./desired";
import { explainSilence, readReplicas, type ReplicaFacts, type Silence } from "./health";
import { compareLoaded, readLoaded, type Merged } from "./loaded";
import { query, type ClickHouseServer } from "./query";
import { findUndeclaredReplicas, type UndeclaredReplica } from "./undeclared-replicas";

export interface ReplicaServerFacts {
  readonly name: string;
  readonly address: string;
  readonly unreachable?: string;
  /** Bytes of the configuration file; absent when there is none. */
  readonly config?: Buffer;
  /** What keeps that file from being replaced. */
  readonly obstacles?: readonly Complaint[];
  /** Version of the running server. If it does not answer, that of the installed binary. */
  readonly version?: string;
  /** Its replicated tables; undefined when the server does not answer. */
  readonly replicas?: readonly ReplicaFacts[];
  /** Why it does not answer. */
  readonly silence?: Silence;
  /** How the file's nodes compare with those that the server has loaded; undefined if we cannot find out. */
  readonly merged?: Merged;
}

export interface ClickHouseFacts {
  readonly servers: readonly ReplicaServerFacts[];
  /** Replicas on hosts that are not declared. */
  readonly undeclared?: readonly UndeclaredReplica[];
}

export async function observeClickHouse(world: World, desired: ClickHouseDesired): Promise<ClickHouseFacts> {
  const servers = await Promise.all(
    namesOf(desired.hosts).map((name) => observeServer(world, desired, name)),
  );
  const answering = servers.flatMap(({ name, replicas }) =>
    replicas ? [{ server: { host: world.host(name), ...desired.query }, replicas }] : [],
  );
  // If a server of the set does not answer, nobody can tell which replicas are missing.
  const isWhole = answering.length === servers.length;
  return { servers, undeclared: isWhole ? await findUndeclaredReplicas(answering) : [] };
}

async function observeServer(
  world: World,
  desired: ClickHouseDesired,
  name: string,
): Promise<ReplicaServerFacts> {
  const address = addressOf(desired.hosts, name);
  const path = desired.configPath;
  try {
    const host = world.host(name);
    const server = { host, ...desired.query };
    const [file, cutOff, obstacles, version, tables] = await Promise.all([
      host.readFile(path),
      readCutOff({ host, migration: world.migration, path }),
      complainReplace(host, path),
      readVersion(server),
      observeTables(server),
    ]);
    const config = cutOff ?? file;
    const merged = config && tables.replicas && (await observeMerged(server, desired, config));
    return { name, address, config, obstacles, version, ...tables, merged };
  } catch (error) {
    if (error instanceof UserError) return { name, address, unreachable: error.message };
    throw error;
  }
}

async function observeTables(
  server: ClickHouseServer,
): Promise<Pick<ReplicaServerFacts, "replicas" | "silence">> {
  try {
    return { replicas: await readReplicas(server) };
  } catch (error) {
    if (error instanceof UserError) return { silence: explainSilence(error, server) };
    throw error;
  }
}

async function observeMerged(
  server: ClickHouseServer,
  { configPath: path, element }: ClickHouseDesired,
  config: Buffer,
): Promise<Merged | undefined> {
  const loaded = await readLoaded(server);
  return loaded && compareLoaded(loaded, element, nodesIn(config, { path, element }));
}

/** Empty if the file cannot be read. There is a separate complaint about that. */
function nodesIn(config: Buffer, place: ConfigLocation) {
  try {
    return readNodes(config, place);
  } catch (error) {
    if (error instanceof EditError) return [];
    throw error;
  }
}

/** After an upgrade of its package, a server keeps running the old version until it is restarted. So we ask it first. */
async function readVersion(server: ClickHouseServer): Promise<string | undefined> {
  try {
    return (await query(server, "SELECT version()"))[0]?.[0];
  } catch (error) {
    if (error instanceof UserError) return installedVersion(server.host);
    throw error;
  }
}

async function installedVersion(host: HostAccess): Promise<string | undefined> {
  const { stdout } = await host.script("clickhouse-server --version 2>/dev/null | head -n 1", [], {
    accept: "any",
  });
  return /\d+\.\d+(\.\d+)*/.exec(stdout)?.[0];
}

/** Since 20.10, ClickHouse reloads the ZooKeeper section while it runs. Older servers read it only when they start. */
export function reloadsZooKeeper(version: string | undefined): boolean {
  const [major = 0, minor = 0] = (version ?? "").split(".").map(Number);
  return major > 20 || (major === 20 && minor >= 10);
}
