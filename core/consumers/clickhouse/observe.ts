/** Observes a ClickHouse replica set: its configuration, its version, and the state of its replicas. */
import { dirname, extname } from "node:path";
import { namesOf } from "../../arguments/hosts";
import { connected } from "../connected";
import { isRollback, type ConsumerContext } from "../driver";
import type { Problem } from "../../engine/errors";
import { ifReachable, Refusal, MigrationError } from "../../engine/errors";
import { checkReplace } from "../../journal/replaceable";
import type { Host } from "../../host/contract";
import { defineScript } from "../../host/script";
import { allPortsOf } from "../../zookeeper/config/client-ports";
import { isLoopback, readOwnAddresses } from "../../host/addresses";
import { serverOf } from "./asked-server";
import { observeBlockable, type Blockable } from "./block";
import { readEngine } from "./canary";
import { sidesOfNodes, type Node } from "./config-file";
import { readConfiguration, readFiles, type ParsedFile, type Configuration } from "./configuration";
import type { ClickHouseArgs } from "./args";
import { checkSeesAllTables, explainSilence, problemsOf, readReplicas } from "./health";
import type { ReplicaFacts, Silence } from "./health";
import { observeImpact, type Impact } from "./impact";
import { MAIN, readSessions, type Session } from "./loaded";
import { query, QueryFailed, type ClickHouseServer } from "./query";
import { findUndeclaredReplicas, type UndeclaredReplica } from "./undeclared-replicas";
import { readVersion, reloadsZooKeeper, retriesInserts } from "./version";

/** What was observed on one server. An offline plan has only `name`. */
export interface ReplicaServerFacts {
  readonly name: string;
  readonly unreachable?: string;
  readonly configuration?: Configuration;
  /** The problems that prevent replacing each edited file, keyed by path. */
  readonly obstacles?: ReadonlyMap<string, readonly Problem[]>;
  /** The version of the running server or, if the server does not answer, of the installed binary. */
  readonly version?: string;
  /** ClickHouse's names for the ensembles that belong to the migration (`moving`) and for all others (`staying`). */
  readonly moving?: readonly string[];
  readonly staying?: readonly string[];
  /** The replicated tables on the moving ensembles. Undefined if the server did not answer or was not queried. */
  readonly replicas?: readonly ReplicaFacts[];
  /** Set if the server could not be queried. */
  readonly silence?: Silence;
  /** Observed only before a move, and only for versions that can reload their ZooKeeper configuration. */
  readonly blockable?: Blockable;
  /** Observed only before a move, and only if the server answers and is not fenced. */
  readonly preflight?: Preflight;
  /** Observed together with `preflight`, but only for versions that retry inserts. */
  readonly impact?: Impact;
}

export interface Preflight {
  /** Files that the next reload or start would merge, but that are not loaded. */
  readonly unloaded: readonly ParsedFile[];
  /** The loaded file that `configPath` refers to, possibly through a link. Absent if no loaded file matches. */
  readonly claimed?: string;
  /** `isOnFrom` marks the sessions with the ensemble `from`. Empty for versions that do not report sessions. */
  readonly sessions: readonly (Session & { readonly isOnFrom: boolean })[];
  /** Set to an explanation if the server's connection to `from` could not be confirmed. */
  readonly unconnected?: string;
  /** Ensembles that appear unrelated to the migration, but name a server of `from` by an alternative address. */
  readonly aliased: readonly string[];
  /** The engine of `query.database`. Absent if the database does not exist. */
  readonly engine?: string;
  /** The cluster names in `remote_servers`. Read only if `query.cluster` is set. */
  readonly clusters?: readonly string[];
}

export interface ClickHouseFacts {
  readonly servers: readonly ReplicaServerFacts[];
  /** Replicas on hosts that are not declared. */
  readonly undeclared?: readonly UndeclaredReplica[];
  readonly mayRecover?: boolean;
}

type Context = ConsumerContext<ClickHouseArgs>;

/** @throws Refusal if `query.caFile` cannot be read */
export async function observeClickHouse(context: Context): Promise<ClickHouseFacts> {
  const { runtime, consumer } = context;
  const asked = namesOf(consumer.hosts).map((name) => serverOf({ host: runtime.host(name), consumer }));
  const servers = await Promise.all(asked.map((server) => observeServer(server, context)));
  const answering = asked.flatMap((server, at) => {
    const replicas = servers[at]?.replicas;
    return replicas ? [{ server, replicas }] : [];
  });
  // Undeclared replicas can only be identified if every declared server answers.
  const canTell = context.operation === "move" && answering.length === servers.length;
  return {
    servers,
    undeclared: canTell ? await findUndeclaredReplicas(answering) : [],
    mayRecover: servers.every(({ silence }) => silence?.mayPass !== false),
  };
}

export function isWell({ replicas }: ReplicaServerFacts): boolean {
  return replicas !== undefined && problemsOf(replicas).length === 0;
}

async function observeServer(server: ClickHouseServer, context: Context): Promise<ReplicaServerFacts> {
  const { host } = server;
  const { name } = host;
  const { operation } = context;
  try {
    const [configuration, version] = await Promise.all([
      readConfiguration({ ...context, host }),
      readVersion(server),
    ]);
    const known = { name, configuration, version, ...sortEnsembles(configuration) };
    const [obstacles, blockable, answers] = await Promise.all([
      Promise.all(
        configuration.edited.map(async ({ path }) => [path, await checkReplace(host, path)] as const),
      ),
      operation === "move" && reloadsZooKeeper(version) ? observeBlockable(server) : undefined,
      // Skip the tables when planning a repointing: the writers are paused, and that plan does not depend on the
      // tables.
      operation === "repoint" ? {} : askServer(server, known, context),
    ]);
    return { ...known, obstacles: new Map(obstacles), blockable, ...answers };
  } catch (error) {
    if (error instanceof MigrationError) return { name, unreachable: error.message };
    throw error;
  }
}

function sortEnsembles({ loaded, sidesOf }: Configuration): Pick<ReplicaServerFacts, "moving" | "staying"> {
  const names = [...(loaded?.ensembles.keys() ?? [])];
  const moving = names.filter((name) =>
    Object.values(sidesOf(loaded?.ensembles.get(name) ?? [])).includes(true),
  );
  return { moving, staying: names.filter((name) => !moving.includes(name)) };
}

type Known = ReplicaServerFacts & { readonly configuration: Configuration };

async function askServer(
  server: ClickHouseServer,
  known: Known,
  context: Context,
): Promise<Partial<ReplicaServerFacts>> {
  const { unread } = known.configuration;
  try {
    const replicas = await readReplicas(server, known.staying);
    if (context.past.fencedBy !== undefined) return { replicas };
    if (unread && !(unread instanceof Refusal)) throw unread;
    await checkSeesAllTables(server);
    const [preflight, impact] = await Promise.all([
      observePreflight(server, known, context),
      retriesInserts(known.version) ? observeImpact(server) : undefined,
    ]);
    return { replicas, preflight, impact };
  } catch (error) {
    if (error instanceof MigrationError) return { silence: explainSilence(error, server) };
    throw error;
  }
}

async function observePreflight(
  server: ClickHouseServer,
  known: Known,
  context: Context,
): Promise<Preflight> {
  const { host } = server;
  const { runtime, consumer } = context;
  const files = known.configuration.loaded?.files ?? [];
  const [merged, claimed, connection, aliased, engine, clusters] = await Promise.all([
    listMerged(host, files[0]),
    findSame(host, consumer.configPath, files),
    // A rollback must not wait for a target that is gone.
    isRollback(context) ? { sessions: [] } : observeConnection(server, known, context),
    isRollback(context) ? [] : findAliased(host, known, context),
    readEngine(server, consumer.query.database),
    consumer.query.cluster === undefined
      ? undefined
      : query(server, "SELECT DISTINCT cluster FROM system.clusters"),
  ]);
  const others = merged.filter((path) => !files.includes(path));
  return {
    unloaded: await readFiles(host, runtime.migration, others),
    claimed,
    ...connection,
    aliased,
    engine,
    clusters: clusters?.flat(),
  };
}

/** Lists the files that ClickHouse would merge into its main configuration (ConfigProcessor::getConfigMergeFiles). */
async function listMerged(host: Host, main: string | undefined): Promise<string[]> {
  if (main === undefined) return [];
  const folders = [`${main.slice(0, main.length - extname(main).length)}.d`, `${dirname(main)}/conf.d`];
  const paths = await host.query(listFiles, { args: folders });
  return paths.filter((path) => /\.(xml|conf|ya?ml)$/.test(path));
}

async function findSame(host: Host, path: string | undefined, files: readonly string[]) {
  if (path === undefined || files.includes(path)) return path;
  const same = await host.query(findSameFiles, { path, args: files });
  return files.find((file) => same.includes(file));
}

export const listFiles = defineScript<{ args: readonly string[] }>(
  __dirname,
  "scripts/list-files.sh",
).returning(({ stdout }) => stdout.split("\n").filter(Boolean));

export const findSameFiles = defineScript<{ path: string; args: readonly string[] }>(
  __dirname,
  "scripts/find-same-files.sh",
).returning(({ stdout }) => stdout.split("\n").filter(Boolean));

async function observeConnection(
  server: ClickHouseServer,
  { moving = [] }: Known,
  sides: Context,
): Promise<Pick<Preflight, "sessions" | "unconnected">> {
  try {
    const sessions = await readSessions(server);
    if (sessions) {
      const sidesOf = await sidesOfNodes(
        server.host,
        sides,
        sessions.map(({ node }) => node),
      );
      return { sessions: sessions.map((one) => ({ ...one, isOnFrom: sidesOf([one.node]).isFrom })) };
    }
    if (!moving.includes(MAIN)) return { sessions: [] };
    // A server without replicated tables connects to ZooKeeper lazily, so force a connection.
    await query(server, "SELECT count() FROM system.zookeeper WHERE path = '/'");
    const { isFrom, found } = await connected(server.host, sides);
    return { sessions: [], unconnected: isFrom ? undefined : `that it is ${found} of the migration` };
  } catch (error) {
    if (!(error instanceof QueryFailed) || error.is("ACCESS_DENIED")) throw error;
    return { sessions: [], unconnected: `no session with its main ensemble: ${error.reason}` };
  }
}

async function findAliased(host: Host, known: Known, { runtime, from }: Context): Promise<string[]> {
  const nodesOf = (name: string): readonly Node[] => known.configuration.loaded?.ensembles.get(name) ?? [];
  const { staying = [] } = known;
  if (staying.length === 0) return [];
  const own = await Promise.all(
    from.servers.map(({ name }) => ifReachable(readOwnAddresses(runtime.host(name)))),
  );
  const addresses = own.flatMap((some) => [...(some ?? [])]).filter((address) => !isLoopback(address));
  const aliases = addresses.flatMap((address) => allPortsOf(from).map((port) => `${address}:${port}`));
  const sidesOf = await sidesOfNodes(
    host,
    { from: { addresses: aliases }, to: { addresses: [] } },
    staying.flatMap(nodesOf),
  );
  return staying.filter((name) => sidesOf(nodesOf(name)).isFrom);
}
