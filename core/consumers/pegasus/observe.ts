/**
 * Looks at a Pegasus cluster: the configuration of each meta, and the tables and nodes as the leading meta lists them.
 *
 * Metas are asked only through the shell. Over HTTP, a meta that is starting would crash.
 */
import { namesOf } from "../../arguments/hosts";
import type { Problem } from "../../engine/errors";
import { MigrationError } from "../../engine/errors";
import { checkReplace } from "../../journal/replaceable";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { addressOf } from "../../zookeeper/config/args";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import type { ConsumerMove } from "../driver";
import { defineScript } from "../../host/script";
import { explicitNameOf, lockPathOf, metaPortOf, SHIPPED_META_PORT } from "./config";
import type { PegasusArgs } from "./args";
import { leaseIn, observeLeases, withoutMeta, type WithoutMeta } from "./leases";
import { findReturning, isDropped, observeMetadata } from "./metadata";
import { checkTools, isComingBack } from "./meta-service";
import { formatShellFailure } from "./read/answer";
import { LOOK_AT_CLUSTER, type Cluster } from "./read/cluster";
import type { ClusterRecord } from "./record";
import { askShell, placeOf, type ShellPlace } from "./shell";
import { observeSettings } from "./table-settings";

export interface MetaFacts {
  /** Short host name. */
  readonly name: string;
  readonly address: string;
  readonly unreachable?: string;
  /** Bytes of config.ini; absent when there is none. */
  readonly config?: Buffer;
  /** What keeps that file from being replaced, or the meta from being restarted. */
  readonly obstacles?: readonly Problem[];
  readonly port: number;
  /** Whether its host is about to start it again. */
  readonly isComingBack?: boolean;
  /** The names that the cluster's own answers may use for it. */
  readonly names: readonly string[];
}

export interface ClusterState extends Cluster {
  /** Short host name of the leading meta; undefined when it is none of ours. */
  readonly primary?: string;
}

export interface PegasusFacts {
  readonly metas: readonly MetaFacts[];
  readonly shell: ShellPlace;
  /** Absent when no meta leads, or the shell does not work. */
  readonly cluster?: ClusterState;
  /** Why there is no {@link cluster}. */
  readonly silent?: string;
  /** Why the leading meta did not tell the tables' envs. They are asked for only to try it before the fence. */
  readonly envsUnread?: string;
  /** How long replica servers go on serving without a meta. */
  readonly withoutMeta: WithoutMeta;
  /** What a recovery would not bring back, in words; undefined if we could not look. */
  readonly uncarried?: readonly string[];
  /** The dropped tables that a recovery would restore, in words; undefined if no host was asked. */
  readonly returning?: readonly string[];
  /** Whether the side that is left has the newest metadata. If not, the metadata on the other side is still valid. */
  readonly leftHasNewest: boolean;
  /** The last record in the journal. */
  readonly record?: ClusterRecord;
  /** Id of the move that left the cluster fenced; absent if it works. */
  readonly fencedBy?: string;
}

/** What the user wants for a cluster, and what we found. Its steps are planned from both. */
export type Pegasus = ConsumerMove<PegasusArgs, PegasusFacts> & { readonly facts: PegasusFacts };

/** What the journal says about a cluster. */
export interface FromJournal {
  /** The side that is left. */
  readonly from: Ensemble;
  /**
   * Which side has the newest metadata. That is the side where a meta led last. `unknown` means that a repointing
   * stopped halfway. Then the root on the side that is left tells.
   */
  readonly newest: "left" | "joined" | "unknown";
  readonly fencedBy?: string;
  readonly record?: ClusterRecord;
}

export async function observePegasus(
  runtime: RuntimeContext,
  consumer: PegasusArgs,
  { from, newest, fencedBy, record }: FromJournal,
): Promise<PegasusFacts> {
  const metas = await observeMetas(runtime, consumer);
  const shell = shellPlace(consumer, metas);
  const cluster = await observeCluster(runtime, shell, metas);
  const seen = typeof cluster === "string" ? undefined : cluster;
  const root = consumer.clusterRoot ?? seen?.info.zookeeperRoot ?? record?.root;
  const configured = metas.find((meta) => meta.config);
  const config = configured?.config;
  const lease = leaseIn(config);
  const leases =
    seen && configured ? await observeLeases(runtime.host(configured.name), seen.nodes, lease) : [lease];
  const settings = seen && (await observeSettings(runtime, shell, seen.apps));
  // Only for a recovery: a copy takes everything along, and clients may be waiting.
  const left =
    consumer.method === "recover" && root !== undefined && config
      ? await observeMetadata(from, { root, lock: lockPathOf(config, root) })
      : undefined;
  return {
    metas,
    shell,
    cluster: seen,
    silent: typeof cluster === "string" ? cluster : undefined,
    envsUnread: typeof settings === "string" ? settings : undefined,
    withoutMeta: withoutMeta(leases, metas.length),
    // A cluster has tables. A root without them has lost its metadata, or is not the cluster's.
    uncarried: left?.holdsTables ? left.lost : undefined,
    returning: findReturning(
      seen?.apps.map((app) => ({ ...app, isDropped: isDropped(app) })) ?? left?.tables ?? [],
    ),
    leftHasNewest: newest === "left" || (newest === "unknown" && (left?.holdsTables ?? true)),
    record,
    fencedBy,
  };
}

function shellPlace(consumer: PegasusArgs, metas: readonly MetaFacts[]): ShellPlace {
  const asked = metas.map(({ name, port, names }) => ({ name, port, names }));
  return placeOf(consumer, asked, metas.find((meta) => meta.unreachable === undefined)?.name);
}

export function observeMetas(runtime: RuntimeContext, consumer: PegasusArgs): Promise<MetaFacts[]> {
  return Promise.all(namesOf(consumer.metas).map((name) => observeMeta(runtime, consumer, name)));
}

export const readHostNames = defineScript(__dirname, "scripts/read-host-names.sh").returning(({ stdout }) =>
  stdout.split("\n").map((line) => line.trim()),
);

async function observeMeta(runtime: RuntimeContext, consumer: PegasusArgs, name: string): Promise<MetaFacts> {
  const address = addressOf(consumer.metas, name);
  try {
    const host = runtime.host(name);
    const [config, ofFile, ofTools, hostNames] = await Promise.all([
      host.readFile(consumer.configPath),
      checkReplace(host, consumer.configPath),
      checkTools(host),
      host.query(readHostNames, {}),
    ]);
    const port = config ? metaPortOf(config) : SHIPPED_META_PORT;
    const names = [name, address, config && explicitNameOf(config), ...hostNames].filter((one) => one);
    const obstacles = [...ofFile, ...ofTools];
    const comesBack = await isComingBack({ runtime, host, args: { port } });
    return {
      name,
      address,
      config,
      obstacles,
      port,
      isComingBack: comesBack,
      names: names.map((one) => `${one}:${port}`),
    };
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    const port = SHIPPED_META_PORT;
    const names = [name, address].map((one) => `${one}:${port}`);
    return { name, address, unreachable: error.message, port, names };
  }
}

/** The cluster as the leading meta reports it, or the reason why there is no answer. */
export async function observeCluster(
  runtime: RuntimeContext,
  shell: ShellPlace,
  metas: readonly Pick<MetaFacts, "name" | "names">[],
): Promise<ClusterState | string> {
  try {
    const answer = await askShell(runtime, shell, LOOK_AT_CLUSTER);
    if (!answer.ok) return formatShellFailure(answer.failure);
    const leads = answer.value.info.primaryMetaServer;
    const primary = metas.find((meta) => leads !== undefined && meta.names.includes(leads))?.name;
    return { ...answer.value, primary };
  } catch (error) {
    if (error instanceof MigrationError) return error.text;
    throw error;
  }
}

/**
 * Facts for a plan that is only shown. No host is asked.
 * @param leaseSeconds as known from before; if it is missing, the value that Pegasus comes with is used
 */
export function offlinePegasus(consumer: PegasusArgs, leaseSeconds?: number): PegasusFacts {
  const metas = namesOf(consumer.metas).map((name) => ({
    name,
    address: addressOf(consumer.metas, name),
    port: SHIPPED_META_PORT,
    names: [],
  }));
  const shipped = withoutMeta([], metas.length);
  return {
    metas,
    shell: shellPlace(consumer, metas),
    withoutMeta: { ...shipped, stoppedAfter: leaseSeconds ?? shipped.stoppedAfter },
    leftHasNewest: true,
  };
}
