/**
 * Observes a Pegasus cluster: the configuration of each meta, and the tables and nodes that the leading meta reports.
 *
 * Metas are queried only through the shell, because an HTTP request would crash a meta that is starting.
 */
import { listHostNames } from "../../arguments/hosts";
import { ask, isConfirmed, RETHROW_FAILED } from "../../engine/ask";
import { MigrationError, type Problem } from "../../engine/errors";
import type { Route } from "../../engine/route";
import type { Host } from "../../host/contract";
import { joinHostAndPort } from "../../host/host-and-port";
import { isAcceptingConnections } from "../../host/sockets";
import { checkReplaceable } from "../../journal/replaceable";
import { getHostAddress } from "../../zookeeper/config/args";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ConsumerMove } from "../driver";
import type { PegasusArgs } from "./args";
import { DEFAULT_META_PORT, readClusterRoot, readLockPath, readLockQueuePath, readMetaPort } from "./config";
import { computeLeaseWindow, observeLeases, readLeaseSettings, type LeaseWindow } from "./leases";
import { checkRequiredTools, hasPendingRestart } from "./meta-service";
import { findResurrectedTables, isDropped, observeMetadata, observeOtherMetas } from "./metadata";
import { formatShellFailure } from "./read/answer";
import { CLUSTER_STATE_QUERY, type Cluster } from "./read/cluster";
import { listAliveEndpoints, type ReplicaServer } from "./read/nodes";
import type { ClusterRecord } from "./record";
import type { ReleaseFacts } from "./release";
import { areAllMetasDown } from "./running-metas";
import { observeMetaNames, resolveReplicaServers } from "./server-names";
import { queryShell, toShellLocation, type ShellLocation } from "./shell";
import { observeSettings } from "./table-settings";

export interface MetaFacts {
  /** Short host name. */
  readonly name: string;
  readonly address: string;
  readonly unreachable?: string;
  /** Bytes of config.ini; absent when there is none. */
  readonly config?: Buffer;
  /** Problems that prevent replacing config.ini or restarting the meta. */
  readonly obstacles?: readonly Problem[];
  readonly port: number;
  /** Whether the host is about to restart the meta automatically. */
  readonly isComingBack?: boolean;
  /** Every `host:port` by which Pegasus may refer to this meta. */
  readonly names: readonly string[];
}

export interface ClusterState extends Cluster {
  /** The short host name of the leading meta; undefined if the leader is not a declared meta. */
  readonly primary?: string;
}

export interface PegasusFacts extends ReleaseFacts {
  readonly metas: readonly MetaFacts[];
  readonly shell: ShellLocation;
  /** Absent when no meta leads, or the shell does not work. */
  readonly cluster?: ClusterState;
  /** Why there is no {@link cluster}. */
  readonly silent?: string;
  /** Whether no meta server runs, although no move has stopped them. @default false */
  readonly areMetasDown?: boolean;
  /**
   * Set if the leading meta did not return the tables' envs. The query is a trial, so that a failure shows before the
   * fence.
   */
  readonly envsUnread?: string;
  /** How long replica servers keep serving without a meta. */
  readonly leaseWindow: LeaseWindow;
  /** Descriptions of what a recovery would lose; undefined if the metadata could not be read. */
  readonly recoveryLosses?: readonly string[];
  /** Before a recovery, whether `from` has a valid znode for every table that the leader lists. @default false */
  readonly hasIntactTables?: boolean;
  /** Descriptions of the dropped tables that a recovery would restore; undefined in an offline plan. */
  readonly returning?: readonly string[];
  /** Whether `from` has the newest metadata. If not, the destination's metadata is still valid. */
  readonly leftHasNewest: boolean;
  /** The last record in the journal or, for a recovery that begins without a meta server, one made from the arguments. */
  readonly record?: ClusterRecord;
  /** Set if such a recovery begins. Lists the declared replica servers that accept no connection. */
  readonly silentReplicaServers?: readonly string[];
  /** For such a recovery, a problem for each name in `replicaServers` that has no usable address. */
  readonly unresolvedServers?: readonly Problem[];
  /** For such a recovery, the meta servers outside `metas` that queue for the lock on `from`; undefined if unknown. */
  readonly otherMetas?: readonly string[];
  /** The id of the move that left the cluster fenced; absent if the cluster is not fenced. */
  readonly fencedBy?: string;
  /** The route of the last move, if that move left the metas running and they have not been repointed since. */
  readonly unfencedMove?: Route;
  /** The metas of a repointed cluster that run on `from` again. Absent if the cluster awaits repointing. */
  readonly strayMetas?: readonly string[];
}

/** A cluster's arguments and observed facts, from which its steps are planned. */
export type PegasusMove = ConsumerMove<PegasusArgs, PegasusFacts> & { readonly facts: PegasusFacts };

/** What the journal records about a cluster. */
export interface JournalFacts {
  /** The ensemble that the metas leave. */
  readonly from: Ensemble;
  /**
   * The side on which a meta last led: `left` is `from`, and `joined` is the destination. After an interrupted
   * repointing the value is `unknown`, and the contents of the root on `from` decide.
   */
  readonly newest: "left" | "joined" | "unknown";
  readonly fencedBy?: string;
  readonly unfencedMove?: Route;
  readonly record?: ClusterRecord;
}

export async function observePegasus(
  runtime: RuntimeContext,
  consumer: PegasusArgs,
  { from, newest, fencedBy, unfencedMove, record: journaled }: JournalFacts,
): Promise<PegasusFacts> {
  const metas = await observeMetas(runtime, consumer);
  const shell = chooseShellLocation(consumer, metas);
  const cluster = await observeCluster(runtime, shell, metas);
  const seen = typeof cluster === "string" ? undefined : cluster;
  const configured = metas.find((meta) => meta.config);
  const config = configured?.config;
  const lease = readLeaseSettings(config);
  const areMetasDown =
    !seen &&
    fencedBy === undefined &&
    isConfirmed(await ask(areAllMetasDown(runtime, metas), RETHROW_FAILED));
  // A meta that runs but does not answer is no reason to rely on `replicaServers`, because `shell` may simply be wrong.
  const resolved =
    areMetasDown && !unfencedMove && configured && consumer.method === "recover" && consumer.replicaServers
      ? await resolveReplicaServers(runtime.host(configured.name), consumer)
      : undefined;
  const declared = resolved?.addresses.map((address) => ({ address, alive: true }));
  const nodes = seen?.nodes ?? declared;
  const leases =
    nodes && configured ? await observeLeases(runtime.host(configured.name), nodes, lease) : [lease];
  const leaseWindow = computeLeaseWindow(leases, metas.length);
  const record =
    declared && configured && config
      ? {
          ...DECLARED_RECORD,
          primary: configured.name,
          root: consumer.clusterRoot ?? readClusterRoot(config),
          hostsList: from.connectString,
          nodes: declared,
          leaseSeconds: leaseWindow.stoppedAfter,
          knownTables: journaled && listKnownTables(journaled),
        }
      : journaled;
  const root = consumer.clusterRoot ?? seen?.info.zookeeperRoot ?? record?.root;
  const settings = seen && (await observeSettings(runtime, shell, seen.apps));
  // Only a recovery needs the metadata to be inspected: a copy loses nothing, and clients may be waiting.
  const left =
    consumer.method === "recover" && root !== undefined && config && !record?.isDamaged
      ? await observeMetadata(from, { root, lock: readLockPath(config, root) })
      : undefined;
  return {
    metas,
    shell,
    cluster: seen,
    silent: typeof cluster === "string" ? cluster : undefined,
    envsUnread: typeof settings === "string" ? settings : undefined,
    areMetasDown,
    leaseWindow,
    unresolvedServers: resolved?.problems,
    silentReplicaServers:
      declared && configured && (await listSilentServers(runtime.host(configured.name), declared)),
    otherMetas:
      declared && config && root !== undefined
        ? await observeOtherMetas(from, readLockQueuePath(config, root), metas)
        : undefined,
    // Leave the losses unknown if the root has no tables: such a root has lost its metadata, or is the wrong root.
    recoveryLosses: left?.holdsTables ? left.lost : undefined,
    hasIntactTables:
      left && seen?.apps.every((app) => isDropped(app) || left.tables.some(({ id }) => id === app.id)),
    returning: findResurrectedTables(
      seen?.apps.map((app) => ({ ...app, isDropped: isDropped(app) })) ?? left?.tables ?? [],
    ),
    leftHasNewest: newest === "left" || (newest === "unknown" && (left?.holdsTables ?? true)),
    record,
    fencedBy,
    unfencedMove,
  };
}

function listKnownTables({ apps, knownTables }: ClusterRecord): ClusterRecord["knownTables"] {
  return knownTables ?? apps.filter((app) => !isDropped(app)).map(({ id, name }) => ({ id, name }));
}

/** Without a meta server, the current tables are unknown. The level must be one at which Pegasus repairs partitions. */
const DECLARED_RECORD = {
  isDeclared: true,
  isDamaged: true,
  older: true,
  recovers: true,
  apps: [],
  level: "steady",
  freezed: false,
} as const;

async function listSilentServers(host: Host, servers: readonly ReplicaServer[]): Promise<string[]> {
  const silent = listAliveEndpoints(servers).map(async ({ address, port }) =>
    (await isAcceptingConnections({ host, address, port }, 3000)) ? [] : [joinHostAndPort(address, port)],
  );
  return (await Promise.all(silent)).flat();
}

function chooseShellLocation(consumer: PegasusArgs, metas: readonly MetaFacts[]): ShellLocation {
  const endpoints = metas.map(({ name, port, names }) => ({ name, port, names }));
  return toShellLocation(consumer, endpoints, metas.find((meta) => meta.unreachable === undefined)?.name);
}

export function observeMetas(runtime: RuntimeContext, consumer: PegasusArgs): Promise<MetaFacts[]> {
  return Promise.all(listHostNames(consumer.metas).map((name) => observeMeta(runtime, consumer, name)));
}

async function observeMeta(runtime: RuntimeContext, consumer: PegasusArgs, name: string): Promise<MetaFacts> {
  const address = getHostAddress(consumer.metas, name);
  try {
    const host = runtime.host(name);
    const [config, fileProblems, toolProblems] = await Promise.all([
      host.readFile(consumer.configPath),
      checkReplaceable(host, consumer.configPath),
      checkRequiredTools(host),
    ]);
    const port = config ? readMetaPort(config) : DEFAULT_META_PORT;
    const [names, isComingBack] = await Promise.all([
      observeMetaNames(host, { port, config, shell: consumer.shell }),
      hasPendingRestart({ runtime, host, args: { port } }),
    ]);
    return {
      name,
      address,
      config,
      obstacles: [...fileProblems, ...toolProblems],
      port,
      isComingBack,
      names,
    };
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    const port = DEFAULT_META_PORT;
    const names = [name, address].map((hostName) => joinHostAndPort(hostName, port));
    return { name, address, unreachable: error.message, port, names };
  }
}

/** The cluster as the leading meta reports it, or the reason why there is no answer. */
export async function observeCluster(
  runtime: RuntimeContext,
  shell: ShellLocation,
  metas: readonly Pick<MetaFacts, "name" | "names">[],
): Promise<ClusterState | string> {
  const request = await ask(queryShell(runtime, shell, CLUSTER_STATE_QUERY));
  if (request.state === "unknown") return request.error.text;
  const answer = request.value;
  if (!answer.ok) return formatShellFailure(answer.failure);
  const leads = answer.value.info.primaryMetaServer;
  const primary = metas.find((meta) => leads !== undefined && meta.names.includes(leads))?.name;
  return { ...answer.value, primary };
}

/**
 * Builds placeholder facts for an offline plan, without contacting any host.
 * @param leaseSeconds the previously observed lease; defaults to the value in Pegasus's stock configuration
 */
export function buildOfflineFacts(consumer: PegasusArgs, leaseSeconds?: number): PegasusFacts {
  const metas = listHostNames(consumer.metas).map((name) => ({
    name,
    address: getHostAddress(consumer.metas, name),
    port: DEFAULT_META_PORT,
    names: [],
  }));
  const shipped = computeLeaseWindow([], metas.length);
  return {
    metas,
    shell: chooseShellLocation(consumer, metas),
    leaseWindow: { ...shipped, stoppedAfter: leaseSeconds ?? shipped.stoppedAfter },
    leftHasNewest: true,
  };
}
