/**
 * Observes what the checks before a move need to know about one running ClickHouse server, beyond its tables. Each field of
 * {@link Preflight} answers one question, and all are asked concurrently. `observe.ts` calls this.
 */
import { dirname, extname } from "node:path";
import { askEach, listEvidence, RETHROW_FAILED } from "../../engine/ask";
import { isLoopback, readOwnAddresses } from "../../host/addresses";
import type { Host } from "../../host/contract";
import { joinHostAndPort } from "../../host/host-and-port";
import { defineScript } from "../../host/script";
import { listClientPorts } from "../../zookeeper/config/client-ports";
import { isRollback, type ConsumerContext } from "../driver";
import type { ClickHouseArgs } from "./args";
import { readDatabaseEngine } from "./canary";
import { createNodeClassifier, type Node, type ParsedFile } from "./config-file";
import { getLoadedConfig, readConfigFiles } from "./configuration";
import { observeSourceConnection, type SourceConnection } from "./observe-connection";
import { query, type ClickHouseServer } from "./query";
import type { ServerSetup } from "./server-setup";

export interface Preflight extends SourceUse {
  /** Files that were added since the server loaded its configuration. If one is broken, the next reload or start fails. */
  readonly filesMergedAtNextReload: readonly ParsedFile[];
  /** The engine of `query.database`, in which the canary is created. Absent if the database does not exist. */
  readonly databaseEngine?: string;
  /** The cluster names in `remote_servers`. Read only if `query.cluster` is set, which must be among them. */
  readonly clusterNames?: readonly string[];
}

interface SourceUse {
  readonly sourceConnection: SourceConnection;
  /**
   * ClickHouse's names for the ensembles that seem unrelated to the migration, but name a server of the source by another of
   * its addresses or ports. The repointing would miss them.
   */
  readonly ensemblesNamingSourceByAlias: readonly string[];
}

type Context = ConsumerContext<ClickHouseArgs>;

export async function observePreflight(
  server: ClickHouseServer,
  setup: ServerSetup,
  context: Context,
): Promise<Preflight> {
  const { runtime, consumer } = context;
  const [newPaths, sourceUse, databaseEngine, clusterNames] = await Promise.all([
    listNewConfigFiles(server.host, setup),
    observeSourceUse(server, setup, context),
    readDatabaseEngine(server, consumer.query.database),
    readClusterNames(server, consumer),
  ]);
  const filesMergedAtNextReload = await readConfigFiles(server.host, runtime.migration, newPaths);
  return { filesMergedAtNextReload, ...sourceUse, databaseEngine, clusterNames };
}

/**
 * Lists the files that ClickHouse would merge into its main configuration, but has not loaded. For `/etc/ck/config.xml`, it
 * merges the files in `/etc/ck/config.d` and `/etc/ck/conf.d` (ConfigProcessor::getConfigMergeFiles).
 */
async function listNewConfigFiles(host: Host, { configuration }: ServerSetup): Promise<string[]> {
  const loadedPaths = getLoadedConfig(configuration)?.files ?? [];
  const [mainPath] = loadedPaths;
  if (mainPath === undefined) return [];
  const mainPathWithoutExtension = mainPath.slice(0, mainPath.length - extname(mainPath).length);
  const directories = [`${mainPathWithoutExtension}.d`, `${dirname(mainPath)}/conf.d`];
  const paths = await host.query(listFiles, { args: directories });
  return paths.filter((path) => /\.(xml|conf|ya?ml)$/.test(path) && !loadedPaths.includes(path));
}

export const listFiles = defineScript<{ args: readonly string[] }>(
  __dirname,
  "scripts/list-files.sh",
).returning(({ stdout }) => stdout.split("\n").filter(Boolean));

async function observeSourceUse(
  server: ClickHouseServer,
  setup: ServerSetup,
  context: Context,
): Promise<SourceUse> {
  // In a rollback, these questions would concern the target, and would wait for servers that may be gone.
  if (isRollback(context))
    return { sourceConnection: { kind: "not checked" }, ensemblesNamingSourceByAlias: [] };
  const [sourceConnection, ensemblesNamingSourceByAlias] = await Promise.all([
    observeSourceConnection(server, setup, context),
    findEnsemblesNamingSourceByAlias(server.host, setup, context),
  ]);
  return { sourceConnection, ensemblesNamingSourceByAlias };
}

async function findEnsemblesNamingSourceByAlias(
  host: Host,
  { configuration, staying: unrelatedEnsembles }: ServerSetup,
  context: Context,
): Promise<string[]> {
  if (unrelatedEnsembles.length === 0) return [];
  const getNodes = (ensemble: string): readonly Node[] =>
    getLoadedConfig(configuration)?.ensembles.get(ensemble) ?? [];
  // The classifier compares nodes with two lists of addresses. Here it gets all aliases of the source as its list `from`.
  const sides = { from: { addresses: await listSourceAliases(context) }, to: { addresses: [] } };
  const classifyNodes = await createNodeClassifier(host, sides, unrelatedEnsembles.flatMap(getNodes));
  return unrelatedEnsembles.filter((ensemble) => classifyNodes(getNodes(ensemble)).isFrom);
}

/** Combines every address of the source's hosts, except loopback, with each of the source's client ports. */
async function listSourceAliases({ runtime, from: source }: Context): Promise<string[]> {
  const answers = await askEach(
    source.servers,
    ({ name }) => readOwnAddresses(runtime.host(name)),
    RETHROW_FAILED,
  );
  const addresses = listEvidence(answers).flatMap((hostAddresses) => [...hostAddresses]);
  const ports = listClientPorts(source);
  return addresses
    .filter((address) => !isLoopback(address))
    .flatMap((address) => ports.map((port) => joinHostAndPort(address, port)));
}

async function readClusterNames(
  server: ClickHouseServer,
  consumer: ClickHouseArgs,
): Promise<string[] | undefined> {
  if (consumer.query.cluster === undefined) return undefined;
  const rows = await query(server, "SELECT DISTINCT cluster FROM system.clusters");
  return rows.flat();
}
