/**
 * Runs before ZooKeeper is restarted on older data, for example from a backup. ClickHouse's replicated tables must then get new
 * metadata (see `steps.ts`), so this refuses the restart if any table cannot be rebuilt safely. Changes nothing.
 */
import { listHostNames } from "../../../arguments/hosts";
import { pairByPosition } from "../../../engine/concurrently";
import {
  defineProblem,
  formatHostList,
  formatTruncatedList,
  getFailureReason,
  MigrationError,
  type Problem,
} from "../../../engine/errors";
import { groupBy } from "../../../engine/group-by";
import type { ConsumerContext, HostContext } from "../../driver";
import type { ClickHouseArgs } from "../args";
import { ignoreUnknownIdentifier, query, QueryFailed, type ClickHouseServer } from "../query";
import { toClickHouseServer } from "../server";
import { canRebuildTables, readVersion } from "../version";
import { mapTablesByShard } from "./batches";
import { getHeldTablesPath, isStoppedWhileDetached, readHeldTables } from "./held-tables";
import { listAttachedTables } from "./list-tables";
import { checkPartNamesUnused } from "./locate-parts";
import { planShares } from "./plan-shares";
import { formatTable, groupReplicasByTable, quoteTable, type Replica, type TableReplicas } from "./tables";

export async function checkTablesRebuildable(context: ConsumerContext<ClickHouseArgs>): Promise<Problem[]> {
  const inspect = (name: string) =>
    inspectServer({ ...context, host: context.runtime.host(name) }).catch((error: unknown) => {
      if (!(error instanceof MigrationError)) throw error;
      return { replicas: [], problems: [tablesUnknownProblem(name, getFailureReason(error))] };
    });
  const servers = await Promise.all(listHostNames(context.consumer.hosts).map(inspect));
  const problems = servers.flatMap((server) => server.problems);
  if (problems.length > 0) return problems;
  const tables = groupReplicasByTable(servers.flatMap(({ replicas }) => replicas));
  return (await mapTablesByShard(tables, checkParts)).flat();
}

async function inspectServer(
  context: HostContext<ClickHouseArgs>,
): Promise<{ readonly replicas: readonly Replica[]; readonly problems: readonly Problem[] }> {
  const server = toClickHouseServer(context);
  // A second rebuild must not begin, because a table's replicas number their blocks differently until they are all
  // restored.
  if (await isRebuildUnfinished(server))
    return { replicas: [], problems: [rebuildUnfinishedProblem(server)] };
  // A stopped server whose tables are already detached is harmless. Any other server that is down fails the queries
  // below and is refused, because it would attach its tables when it starts.
  if (await isStoppedWhileDetached(server)) return { replicas: [], problems: [] };

  const { tables, usesOnlyMain } = await listAttachedTables(context);
  const replicas = tables.map((table) => ({ ...table, server }));
  return { replicas, problems: await checkServerCanRebuild(server, replicas, { usesOnlyMain }) };
}

/**
 * The host keeps a file of the tables that an earlier run has detached. When their rebuild begins, each entry gets a
 * `share`: the data parts that this replica contributes to the rebuilt table.
 */
async function isRebuildUnfinished(server: ClickHouseServer): Promise<boolean> {
  const detached = await readHeldTables(server);
  return detached?.tables.some(({ share }) => share) ?? false;
}

/** @param options.usesOnlyMain whether the ensemble is the server's main one, and not an auxiliary one */
async function checkServerCanRebuild(
  server: ClickHouseServer,
  replicas: readonly Replica[],
  { usesOnlyMain }: { readonly usesOnlyMain: boolean },
): Promise<Problem[]> {
  const sql = "SELECT name FROM system.databases WHERE engine = 'Replicated'";
  const databases = (await query(server, sql).catch(ignoreUnknownIdentifier)) ?? [];
  if (databases.length > 0) return [replicatedDatabaseProblem(server.host.name, databases.flat())];
  if (replicas.length === 0) return [];
  const version = await readVersion(server);
  if (!canRebuildTables(version)) return [manualRebuildProblem(replicas, `ClickHouse ${version} is too old`)];
  if (!usesOnlyMain)
    return [manualRebuildProblem(replicas, "this ensemble is not just the server's main <zookeeper>")];
  return [
    ...(await checkUnrecoverableState(server, replicas)),
    ...(await checkBuffers(server, replicas)),
    ...(await checkGrants(replicas)),
  ];
}

const ZERO_COPY = "allow_remote_fs_zero_copy_replication";

/** State that only ZooKeeper has: why a rebuild would lose it, and the query that selects the tables concerned. */
const QUERIES_BY_LOSS = {
  "an unfinished mutation would stay half applied":
    "SELECT database, table FROM system.mutations WHERE NOT is_done",
  "the patches of lightweight updates would no longer match their parts":
    "SELECT database, table FROM system.parts WHERE active AND startsWith(partition_id, 'patch-')",
  "the locks of zero-copy replication would be lost":
    "SELECT database, name FROM system.tables WHERE storage_policy != 'default' AND " +
    `(match(engine_full, '${ZERO_COPY} = (1|true)') OR ` +
    `(SELECT value FROM system.merge_tree_settings WHERE name = '${ZERO_COPY}') = '1')`,
};

async function checkUnrecoverableState(
  server: ClickHouseServer,
  replicas: readonly Replica[],
): Promise<Problem[]> {
  const problems: Problem[] = [];
  for (const [reason, sql] of Object.entries(QUERIES_BY_LOSS)) {
    const names = new Set((await query(server, sql)).map((row) => row.join(".")));
    const affected = replicas.filter((replica) => names.has(formatTable(replica)));
    if (affected.length > 0) problems.push(manualRebuildProblem(affected, reason));
  }
  return problems;
}

/** A Buffer table discards the rows that it has acknowledged if their destination is detached (`StorageBuffer.cpp`). */
async function checkBuffers(server: ClickHouseServer, replicas: readonly Replica[]): Promise<Problem[]> {
  const buffers = await query(
    server,
    "SELECT database, name, engine_full FROM system.tables WHERE engine = 'Buffer'",
  );
  const names = buffers
    .filter(([, , engine = ""]) => replicas.some(({ table }) => engine.includes(table)))
    .map(([database = "", table = ""]) => formatTable({ database, table }));
  return names.length > 0 ? [bufferAttachedProblem(server.host.name, names)] : [];
}

/**
 * Tests the user's grants by running the statements of the rebuild on a table that does not exist. ClickHouse checks
 * the grants before it looks for the table, so a missing grant is reported, and nothing is changed.
 */
async function checkGrants(replicas: readonly Replica[]): Promise<Problem[]> {
  for (const [{ server, database }] of groupBy(replicas, (replica) => replica.database)) {
    const table = quoteTable({ database, table: "pulumi_zookeeper_none" });
    const statements = [
      `DETACH TABLE ${table}`,
      `SYSTEM DROP REPLICA 'none' FROM TABLE ${table}`,
      `ATTACH TABLE ${table}`,
      `SYSTEM WAIT LOADING PARTS ${table}`,
      `SYSTEM RESTORE REPLICA ${table}`,
      `ALTER TABLE ${table} ATTACH PART 'none'`,
      `ALTER TABLE ${table} DROP DETACHED PART 'none'`,
      `SYSTEM SYNC REPLICA ${table}`,
      `SYSTEM START REPLICATION QUEUES ${table}`,
    ];
    for (const sql of statements) {
      const denial = await findDenial(server, sql);
      if (denial) return [grantsMissingProblem(server, denial)];
    }
  }
  return [];
}

/** Runs the statement, and returns ClickHouse's error only if it is about missing rights. */
async function findDenial(server: ClickHouseServer, sql: string): Promise<QueryFailed | undefined> {
  try {
    await query(server, sql);
    return undefined;
  } catch (error) {
    if (!(error instanceof QueryFailed)) throw error;
    return error.is("ACCESS_DENIED", "READONLY") ? error : undefined;
  }
}

/** Checks that each replica's share, the data parts that it contributes to the rebuilt table, can be chosen and attached. */
async function checkParts(replicas: TableReplicas): Promise<Problem[]> {
  const plan = await planShares(replicas);
  if (plan.kind === "manual") return [manualRebuildProblem(replicas, plan.obstacle)];
  const checks = pairByPosition(replicas, plan.shares).map(([replica, share]) =>
    checkPartNamesUnused(replica, share),
  );
  return (await Promise.all(checks)).flat();
}

const MAX_LISTED_TABLES = 5;
const REBUILD_REASON =
  "This update puts ZooKeeper back on older data. Without a rebuild of its tables, ClickHouse loses acknowledged inserts on older metadata.";
const STOP_INSTEAD =
  "stop ClickHouse on every replica, remove it from consumers, and rebuild its metadata before it takes writes again";

const manualRebuildProblem = defineProblem(
  "clickhouse-rebuild-by-hand",
  (replicas: readonly Replica[], reason: string) => ({
    where: formatHostList([...new Set(replicas.map(({ server }) => server.host.name))]),
    message:
      `${formatTruncatedList([...new Set(replicas.map(formatTable))].sort(), MAX_LISTED_TABLES)} must be ` +
      `rebuilt by hand, because ${reason}. ${REBUILD_REASON}`,
    fix:
      "On every replica, save the output of SELECT database, table, zookeeper_path, replica_name FROM system.replicas, and run " +
      "DETACH TABLE … PERMANENTLY for these tables. Run the same command again. Afterwards, for each of them, run SYSTEM DROP REPLICA " +
      "'NAME' FROM ZKPATH 'PATH' for every replica, and then ATTACH TABLE and SYSTEM RESTORE REPLICA on each, first on the one with the most rows. " +
      "docs/guides/backup.md has the statements.",
  }),
);

const bufferAttachedProblem = defineProblem(
  "clickhouse-buffer-attached",
  (where: string, names: readonly string[]) => ({
    where,
    message:
      `the Buffer tables ${formatTruncatedList(names, MAX_LISTED_TABLES)} would discard inserts while their ` +
      `destinations are detached. ${REBUILD_REASON}`,
    fix:
      "Stop their writers, and flush them with OPTIMIZE TABLE. If ZooKeeper is down, that fails, so copy their recent rows to a local table. " +
      "Then run DETACH TABLE … PERMANENTLY for each, run the same command again, and attach them afterwards.",
  }),
);

const grantsMissingProblem = defineProblem(
  "clickhouse-rebuild-not-granted",
  ({ host, user }: ClickHouseServer, { reason }: QueryFailed) => ({
    where: host.name,
    message: `${user} may not rebuild the tables: ${reason}. ${REBUILD_REASON}`,
    fix: `Run GRANT SELECT, INSERT, CREATE TABLE, DROP TABLE, ALTER DELETE, SYSTEM DROP REPLICA, SYSTEM RESTORE REPLICA, SYSTEM SYNC REPLICA, SYSTEM REPLICATION QUEUES, SYSTEM WAIT LOADING PARTS ON *.* TO ${user}, or name another query.user.`,
  }),
);

const rebuildUnfinishedProblem = defineProblem(
  "clickhouse-rebuild-unfinished",
  (server: ClickHouseServer) => ({
    where: server.host.name,
    message:
      "an earlier run put ZooKeeper back on older data, and has not finished rebuilding the replicated tables of this ClickHouse server. " +
      "This update would put ZooKeeper on older data again (a restore, or a recovery or rollback that loses writes), which is unsafe until then.",
    fix:
      "If ZooKeeper has a quorum, set the settings back to those of that earlier run, run pulumi up to finish the rebuild, and then repeat this update. " +
      `If it has none, run DETACH TABLE … PERMANENTLY for the tables that ${getHeldTablesPath(server)} lists, ` +
      "delete that file, run the same command again, and rebuild them by hand (docs/guides/backup.md).",
  }),
);

const replicatedDatabaseProblem = defineProblem(
  "clickhouse-database-replicated",
  (where: string, databases: readonly string[]) => ({
    where,
    message: `there is no safe way to rebuild the Replicated databases ${databases.join(", ")}. ${REBUILD_REASON}`,
    fix: `Bring back the newest ZooKeeper data if you can. Otherwise ${STOP_INSTEAD}.`,
  }),
);

const tablesUnknownProblem = defineProblem("clickhouse-tables-unknown", (where: string, reason: string) => ({
  where,
  message: `this ClickHouse server's tables cannot be listed: ${reason}. ${REBUILD_REASON}`,
  fix:
    "Start or repair that server, which needs no ZooKeeper to start, and run the same command again. " +
    `If it is gone for good, take it out of the consumer's hosts. Or ${STOP_INSTEAD}.`,
}));
