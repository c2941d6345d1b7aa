/**
 * Keeps ClickHouse from writing on metadata that is older than its parts. It would hand out block numbers a second time,
 * acknowledge the inserts, and drop them as obsolete. Its tables stay writable, so no health check would notice.
 */
import { listHostNames } from "../../arguments/hosts";
import { defineProblem, formatTruncatedList, MigrationError, type Problem } from "../../engine/errors";
import type { ConsumerContext } from "../driver";
import type { ClickHouseArgs } from "./args";
import { readConfiguration } from "./configuration";
import { checkSeesAllTables, selectMovingReplicas } from "./health";
import { splitMovingAndStayingEnsembles } from "./observe";
import { ignoreUnknownIdentifier, query } from "./query";
import { toClickHouseServer } from "./server";

export const OLDER_DATA_ADVICE =
  "its replicated tables must stay detached until you have rebuilt their metadata. For each table, run SYSTEM DROP REPLICA " +
  "'NAME' FROM ZKPATH 'PATH' for every replica, and then ATTACH TABLE and SYSTEM RESTORE REPLICA on each (docs/guides/backup.md)";

/** A server that does not answer is refused too, because it attaches its tables when it starts. */
export async function checkTablesDetached(context: ConsumerContext<ClickHouseArgs>): Promise<Problem[]> {
  const { runtime, consumer } = context;
  const checkServer = async (name: string) => {
    const host = runtime.host(name);
    const server = toClickHouseServer({ host, consumer });
    try {
      const { moving = [], staying } = splitMovingAndStayingEnsembles(
        await readConfiguration({ ...context, host }),
      );
      await checkSeesAllTables(server);
      // These columns are known without asking ZooKeeper, which is down.
      const tables = await selectMovingReplicas(server, "database, table", moving.length > 0 ? staying : []);
      const databases = await query(
        server,
        "SELECT name FROM system.databases WHERE engine = 'Replicated'",
      ).catch(ignoreUnknownIdentifier);
      if (databases?.length) return [replicatedDatabaseProblem(name, databases.flat())];
      return tables.length > 0 ? [tablesAttachedProblem(name, tables)] : [];
    } catch (error) {
      if (error instanceof MigrationError) return [tablesUnknownProblem(name, error.text)];
      throw error;
    }
  };
  return (await Promise.all(listHostNames(consumer.hosts).map(checkServer))).flat();
}

const MAX_LISTED_TABLES = 5;
const EXPECTED =
  "no attached replicated table, because ClickHouse loses acknowledged inserts on older metadata";
const STOP_INSTEAD =
  "stop ClickHouse on every replica, remove it from consumers, and rebuild its metadata before it takes writes again";

const tablesAttachedProblem = defineProblem(
  "clickhouse-tables-attached",
  (where: string, tables: readonly string[][]) => ({
    where,
    found: `the replicated tables ${formatTruncatedList(tables.map((table) => table.join(".")).sort(), MAX_LISTED_TABLES)}`,
    expected: EXPECTED,
    fix:
      "On every replica, save the output of SELECT database, table, zookeeper_path, replica_name FROM system.replicas, and run " +
      "DETACH TABLE … PERMANENTLY for each table. Run the same command again. Afterwards, for each table, run SYSTEM DROP REPLICA " +
      "'NAME' FROM ZKPATH 'PATH' for every replica, and then ATTACH TABLE and SYSTEM RESTORE REPLICA on each, first on the one with the most rows. " +
      "docs/guides/backup.md has the statements.",
  }),
);

const replicatedDatabaseProblem = defineProblem(
  "clickhouse-database-replicated",
  (where: string, databases: readonly string[]) => ({
    where,
    found: `the Replicated databases ${databases.join(", ")}, which we know no safe way to rebuild`,
    expected: EXPECTED,
    fix: `Bring back the newest ZooKeeper data if you can. Otherwise ${STOP_INSTEAD}.`,
  }),
);

const tablesUnknownProblem = defineProblem("clickhouse-tables-unknown", (where: string, reason: string) => ({
  where,
  found: `that its tables cannot be listed: ${reason}`,
  expected: EXPECTED,
  fix: `Start or repair that server, which needs no ZooKeeper to start, and run the same command again. Or ${STOP_INSTEAD}.`,
}));
