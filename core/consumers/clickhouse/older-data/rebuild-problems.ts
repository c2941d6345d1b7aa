/**
 * The refusals of `check.ts`, which runs before ZooKeeper is restarted on older data. Each says why ClickHouse's replicated
 * tables cannot get new metadata automatically (the *rebuild*), and what the operator can do instead.
 */
import { defineProblem, formatHostList, formatTruncatedList } from "../../../engine/errors";
import { formatIdentifier, type ClickHouseServer, type QueryFailed } from "../query";
import { getHeldTablesPath } from "./held-tables";
import { formatTable, type Replica } from "./tables";

const MAX_LISTED_TABLES = 5;
const REBUILD_REASON =
  "This update puts ZooKeeper back on older data. Without a rebuild of its tables, ClickHouse loses acknowledged inserts on older metadata.";
const STOP_INSTEAD =
  "stop ClickHouse on every replica, remove it from consumers, and rebuild its metadata before it takes writes again";

export const manualRebuildProblem = defineProblem(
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

export const bufferAttachedProblem = defineProblem(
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

export const grantsMissingProblem = defineProblem(
  "clickhouse-rebuild-not-granted",
  ({ host, user }: ClickHouseServer, { reason }: QueryFailed) => ({
    where: host.name,
    message: `${user} may not rebuild the tables: ${reason}. ${REBUILD_REASON}`,
    fix: `Run GRANT SELECT, INSERT, CREATE TABLE, DROP TABLE, ALTER DELETE, SYSTEM DROP REPLICA, SYSTEM RESTORE REPLICA, SYSTEM SYNC REPLICA, SYSTEM REPLICATION QUEUES, SYSTEM WAIT LOADING PARTS ON *.* TO ${formatIdentifier(user)}, or name another query.user.`,
  }),
);

export const rebuildUnfinishedProblem = defineProblem(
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

export const replicatedDatabaseProblem = defineProblem(
  "clickhouse-database-replicated",
  (where: string, databases: readonly string[]) => ({
    where,
    message: `there is no safe way to rebuild the Replicated databases ${databases.join(", ")}. ${REBUILD_REASON}`,
    fix: `Bring back the newest ZooKeeper data if you can. Otherwise ${STOP_INSTEAD}.`,
  }),
);

export const tablesUnknownProblem = defineProblem(
  "clickhouse-tables-unknown",
  (where: string, reason: string) => ({
    where,
    message: `this ClickHouse server's tables cannot be listed: ${reason}. ${REBUILD_REASON}`,
    fix:
      "Start or repair that server, which needs no ZooKeeper to start, and run the same command again. " +
      `If it is gone for good, take it out of the consumer's hosts. Or ${STOP_INSTEAD}.`,
  }),
);
