/**
 * Gives ClickHouse's *held* tables new metadata in ZooKeeper that matches the parts on their disks. Those tables were
 * detached before ZooKeeper restarted on older data, and each host has a record of them (`held-tables.ts`). The rebuild
 * can be repeated after a kill at any moment, and is also safe if ZooKeeper's metadata turns out to be current.
 *
 * 1. Remove each table's znodes, and attach it. It is then read-only, so its parts cannot change.
 * 2. Record each replica's *share*: the parts that it contributes. Until every host has recorded its shares, a
 *    repetition starts from the beginning.
 * 3. Restore the replicas, attach the parts that the restore has left detached, and account for every part
 *    (`restore-table.ts`).
 */
import { pairByPosition } from "../../../engine/concurrently";
import { gatherOrRefuse, MigrationError, Refusal, type Problem } from "../../../engine/errors";
import { observeToleratingErrors, waitFor } from "../../../engine/wait";
import { query, quoteSqlString, type ClickHouseServer } from "../query";
import { attachTables, detachTablesPermanently } from "./attach-tables";
import { mapTablesByShard } from "./batches";
import { flushPartNames } from "./flush";
import { readAllHeldTables, removeHeldTables, writeHeldTables } from "./held-tables";
import { notRebuiltProblem } from "./not-rebuilt";
import { planShares } from "./plan-shares";
import { listReplicaZnodes } from "./replica-queries";
import { isLeftToOperator, listShares, restoreTable } from "./restore-table";
import {
  formatTable,
  groupReplicasByTable,
  STATEMENT_TIMEOUT_MS,
  type Replica,
  type TableReplicas,
} from "./tables";

const SESSION_TIMEOUT_MS = 120_000;

type Log = (line: string) => void;

/**
 * @returns a summary, such as `3 tables with 55 rows in 7 parts`
 * @throws Refusal with the tables that could not be rebuilt, after all others have been
 */
export async function rebuildHeldTables(servers: readonly ClickHouseServer[], log: Log): Promise<string> {
  const records = await readAllHeldTables(servers);
  const heldReplicas = records.flatMap(({ server, record }) =>
    (record?.tables ?? []).map((table) => ({ ...table, server })),
  );
  const areSharesRecorded = heldReplicas.every(({ share }) => share !== undefined);
  const replicas = areSharesRecorded ? heldReplicas : await prepareRebuild(servers, heldReplicas);
  const tables = groupReplicasByTable(replicas);

  const problems: Problem[] = [];
  await mapTablesByShard(tables, async (table) => {
    problems.push(...(await tryToRestoreTable(table, log)));
  });
  if (problems.length > 0) throw new Refusal(problems);

  await gatherOrRefuse(servers.map(flushPartNames));
  await gatherOrRefuse(servers.map(removeHeldTables));
  return formatSummary(tables);
}

/** Returns the reasons for a failure instead of throwing, so that the other tables are still restored. */
async function tryToRestoreTable(table: TableReplicas, log: Log): Promise<readonly Problem[]> {
  try {
    await restoreTable(table, log);
    return [];
  } catch (error) {
    if (error instanceof Refusal) return error.problems;
    if (error instanceof MigrationError) return [notRebuiltProblem(table[0], error.text)];
    throw error;
  }
}

function formatSummary(tables: readonly TableReplicas[]): string {
  const manualTables = tables.filter(isLeftToOperator).map(([replica]) => formatTable(replica));
  const shares = tables.flatMap(listShares).map(({ share }) => share);
  const rowCount = shares.reduce((sum, share) => sum + share.rows, 0);
  const partCount = shares.flatMap(({ parts }) => parts).length;
  const summary = `${tables.length - manualTables.length} tables with ${rowCount} rows in ${partCount} parts`;
  if (manualTables.length === 0) return summary;
  return `${summary}; restored by hand, and not verified: ${manualTables.join(", ")}`;
}

/** Does steps 1 and 2. @returns the replicas with their shares */
async function prepareRebuild(
  servers: readonly ClickHouseServer[],
  replicas: readonly Replica[],
): Promise<Replica[]> {
  const tables = groupReplicasByTable(replicas);

  // The tables are normally detached already, but an interrupted rebuild may have attached some of them.
  await forEachServer(servers, replicas, async (server, localReplicas) => {
    if (localReplicas.length > 0) await awaitSession(server);
    await detachTablesPermanently(server, localReplicas);
  });
  await mapTablesByShard(tables, ([replica]) => removeZnodes(replica));
  await forEachServer(servers, replicas, async (server, localReplicas) => {
    // Rewrite the record without `isDetached` first, so that it never claims that an attached table is detached.
    await writeHeldTables(server, { tables: localReplicas });
    await attachTables(server, localReplicas);
  });

  const withShares = (await mapTablesByShard(tables, assignShares)).flat();
  await forEachServer(servers, withShares, (server, localReplicas) =>
    writeHeldTables(server, { tables: localReplicas }),
  );
  return withShares;
}

async function assignShares(replicas: TableReplicas): Promise<Replica[]> {
  const plan = await planShares(replicas);
  if (plan.kind === "manual") return replicas.map((replica) => ({ ...replica, share: "manual" }));
  return pairByPosition(replicas, plan.shares).map(([replica, share]) => ({ ...replica, share }));
}

/** Runs `act` on all servers at once, each with the replicas that it has. */
async function forEachServer(
  servers: readonly ClickHouseServer[],
  replicas: readonly Replica[],
  act: (server: ClickHouseServer, localReplicas: Replica[]) => Promise<void>,
): Promise<void> {
  const listLocalReplicas = (server: ClickHouseServer) =>
    replicas.filter((replica) => replica.server === server);
  await gatherOrRefuse(servers.map((server) => act(server, listLocalReplicas(server))));
}

/**
 * Waits until the server has a ZooKeeper session. A timeout is not an error here: the next statement fails with the
 * reason.
 */
async function awaitSession(server: ClickHouseServer): Promise<void> {
  const observe = async () => {
    await query(server, "SELECT count() FROM system.zookeeper WHERE path = '/'");
    return { done: true, found: "a session" };
  };
  await waitFor(() => observeToleratingErrors(observe), { timeoutMs: SESSION_TIMEOUT_MS, everyMs: 500 });
}

/**
 * Drops every replica that ZooKeeper lists, and not only ours, because the older data may name replicas that have been
 * dropped since. Dropping the last replica also removes the table's own znodes.
 */
async function removeZnodes(replica: Replica): Promise<void> {
  for (const name of await listReplicaZnodes(replica)) {
    const sql = `SYSTEM DROP REPLICA ${quoteSqlString(name)} FROM ZKPATH ${quoteSqlString(replica.path)}`;
    await query(replica.server, sql, STATEMENT_TIMEOUT_MS);
  }
}
