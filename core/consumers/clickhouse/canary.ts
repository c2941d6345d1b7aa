/**
 * Checks that ClickHouse and ZooKeeper work together. The canary creates a replicated table on every replica, inserts
 * on one replica, reads on all, drops a partition and a column, and drops the table. If a cluster is named, the canary
 * also tests distributed DDL, whose queue is in ZooKeeper.
 *
 * The canary can be rerun immediately after a crash: each attempt has its own table, and first drops the tables of
 * earlier attempts. This file sets up and cleans up an attempt; `canary-statements.ts` has the tests themselves.
 */
import { randomBytes } from "node:crypto";
import { HostUnreachable } from "../../engine/errors";
import type { JsonObject } from "../../engine/step";
import {
  exerciseTable,
  getSyncClause,
  REPLICATED_ENGINE,
  runOnReplicas,
  STATEMENT_TIMEOUT_MS,
  type Replica,
} from "./canary-statements";
import { formatIdentifier, query, queryValue, quoteSqlString, type ClickHouseServer } from "./query";

const TABLE_PREFIX = "pulumi_zookeeper_canary_";

/** Returns the SQL condition that a column holds the name of any migration's canary table. */
export function matchCanaryTable(column: string): string {
  return `match(${column}, '^${TABLE_PREFIX}[0-9a-z_]+$')`;
}

/** Whether the znode belongs to any migration's canary table. */
export function isCanaryPath(path: string): boolean {
  return path.includes(`/clickhouse/${TABLE_PREFIX}`);
}

/**
 * Lists the canary tables on a server. ClickHouse does not flush a DROP, so a power failure can bring one back without
 * its znodes.
 */
export async function listCanaryTables(server: ClickHouseServer): Promise<string[]> {
  const sql = `SELECT database, name FROM system.tables WHERE ${matchCanaryTable("name")}`;
  return (await query(server, sql)).map((row) => formatIdentifier(...row));
}

export interface CanaryOptions {
  readonly database: string;
  /** The cluster on which to test distributed DDL. Without a cluster, that test is skipped. */
  readonly cluster?: string;
  /** ClickHouse's name for the ensemble to use. @default the main ensemble */
  readonly ensemble?: string;
  /** The migration's name goes into the table name, so that the canary never drops another migration's table. */
  readonly migration: string;
  /** Whether servers are left out because they are down. Distributed DDL would wait for them, and is not tested. @default false */
  readonly lacksReplicas?: boolean;
}

/**
 * @returns what was tested, for the journal, and `warnings` about what had to be skipped
 * @throws MigrationError if a statement fails, or if its effect does not reach every replica
 */
export async function runClickHouseCanary(
  servers: readonly ClickHouseServer[],
  options: CanaryOptions,
): Promise<JsonObject> {
  const { database, cluster } = options;
  const replicas = await Promise.all(
    servers.map(async (server) => ({ server, engine: (await readDatabaseEngine(server, database)) ?? "" })),
  );
  const absence = await findAbsence(replicas, options);
  if (absence === "none") return runAttempt(replicas, options);

  // Distributed DDL would wait for the absent hosts, and in a Replicated database every statement is distributed.
  if (replicas.some(({ engine }) => engine === REPLICATED_ENGINE)) {
    const warning = `the canary was skipped, because the Replicated database ${database} would wait for a host that is down or not declared`;
    return { warnings: [warning] };
  }
  const result = await runAttempt(replicas, { ...options, cluster: undefined });
  if (absence === "hosts down") return result;
  const warning = `distributed DDL was not tested, because the cluster ${cluster} has more hosts than the consumer`;
  return { ...result, warnings: [warning] };
}

/** Finds out why some of the cluster's hosts take no part in the canary, if any do not. */
async function findAbsence(
  replicas: readonly Replica[],
  options: CanaryOptions,
): Promise<"none" | "hosts down" | "hosts undeclared"> {
  if (options.lacksReplicas) return "hosts down";
  return (await reachesUndeclaredHosts(replicas, options)) ? "hosts undeclared" : "none";
}

/** Exercises a new table, and drops this migration's canary tables before and afterwards. */
async function runAttempt(
  replicas: readonly Replica[],
  { database, migration, ensemble, cluster }: CanaryOptions,
): Promise<JsonObject> {
  const prefix = `${TABLE_PREFIX}${migration.replace(/^migration-|\W/g, "")}_`;
  const dropCanaryTables = () =>
    runOnReplicas(replicas, (replica) => dropTablesWithPrefix(replica, database, prefix));
  await dropCanaryTables();
  const table = { database, name: `${prefix}${randomBytes(4).toString("hex")}` };
  let result: JsonObject;
  try {
    result = await exerciseTable(replicas, table, { ensemble, cluster });
  } catch (error) {
    // If this cleanup fails, the next attempt drops the remaining tables.
    const [unreachable] = await Promise.all([
      findUnreachableHost(replicas.map(({ server }) => server)),
      dropCanaryTables().catch(() => undefined),
    ]);
    throw unreachable ?? error;
  }
  await dropCanaryTables();
  return result;
}

/** An unreachable replica makes the statements of the others time out, so it is the better explanation of a failure. */
async function findUnreachableHost(
  servers: readonly ClickHouseServer[],
): Promise<HostUnreachable | undefined> {
  try {
    await Promise.all(servers.map((server) => query(server, "SELECT 1")));
    return undefined;
  } catch (error) {
    return error instanceof HostUnreachable ? error : undefined;
  }
}

/**
 * Whether the canary's distributed DDL would wait for more servers than take part. A host that the operator has taken
 * out of the consumer may still be a member of the cluster in `remote_servers`, or of a Replicated database.
 * `system.clusters` lists the members of both, those of a database under the database's name.
 */
async function reachesUndeclaredHosts(
  replicas: readonly Replica[],
  { cluster, database }: CanaryOptions,
): Promise<boolean> {
  const [first] = replicas;
  if (!first) return false;
  const clusters = cluster === undefined ? [] : [cluster];
  if (first.engine === REPLICATED_ENGINE) clusters.push(database);
  for (const name of clusters) {
    const sql = `SELECT DISTINCT host_name, port FROM system.clusters WHERE cluster = ${quoteSqlString(name)}`;
    if ((await query(first.server, sql)).length > replicas.length) return true;
  }
  return false;
}

/** Returns the name of the database's engine, or undefined if the database does not exist. */
export async function readDatabaseEngine(
  server: ClickHouseServer,
  database: string,
): Promise<string | undefined> {
  return queryValue(server, `SELECT engine FROM system.databases WHERE name = ${quoteSqlString(database)}`);
}

async function dropTablesWithPrefix(
  { server, engine }: Replica,
  database: string,
  prefix: string,
): Promise<void> {
  const sql = `SELECT name FROM system.tables WHERE database = ${quoteSqlString(database)} AND match(name, '^${prefix}[0-9a-z_]+$')`;
  for (const [table] of await query(server, sql))
    await query(
      server,
      `DROP TABLE IF EXISTS ${database}.${table}${getSyncClause(engine)}`,
      STATEMENT_TIMEOUT_MS,
    );
}
