/**
 * Gives the detached tables new metadata that matches the parts on their disks. It can be repeated after a kill at any
 * moment, and is as safe on current metadata as on older.
 *
 * 1. Remove each table's znodes, and attach it. It is then read-only, so its parts cannot change.
 * 2. Record which parts each replica contributes. Until every host has that record, a repetition starts from the beginning.
 * 3. Restore the replicas, attach the parts that the first one lacks, and compare the row counts.
 */
import { defineProblem, gatherOrRefuse, MigrationError, Refusal, type Problem } from "../../../engine/errors";
import { observeToleratingErrors, waitFor } from "../../../engine/wait";
import { query, quoteSqlString, type ClickHouseServer } from "../query";
import { checkPartNamesUnused, groupReplicasByTable, listDetachedParts, planShares } from "./parts";
import {
  formatTable,
  getHeldTablesPath,
  mapInBatches,
  matchTable,
  quoteTable,
  readHeldTables,
  removeHeldTables,
  setTablesAttached,
  STATEMENT_TIMEOUT_MS,
  writeHeldTables,
  type Replica,
  type Share,
} from "./tables";

const CONNECT_TIMEOUT_MS = 120_000;

type Replicas = readonly [Replica, ...Replica[]];
type Log = (line: string) => void;

/**
 * @returns a summary, such as `3 tables with 55 rows`
 * @throws Refusal with the tables that could not be rebuilt, after all others have been
 */
export async function rebuildHeldTables(servers: readonly ClickHouseServer[], log: Log): Promise<string> {
  const records = await gatherOrRefuse(servers.map(readHeldTables));
  const held = servers.flatMap((server, index) =>
    (records[index]?.tables ?? []).map((table) => ({ ...table, server })),
  );
  const replicas = held.every(({ share }) => share) ? held : await prepareRebuild(servers, held);
  const tables = groupReplicasByTable(replicas);
  const problems: Problem[] = [];
  const counts = await mapInBatches(tables, (table) =>
    rebuildTable(table, log).catch((error: unknown) => {
      if (!(error instanceof MigrationError)) throw error;
      problems.push(
        ...(error instanceof Refusal ? error.problems : [notRebuiltProblem(table[0], error.text)]),
      );
      return 0;
    }),
  );
  if (problems.length > 0) throw new Refusal(problems);
  await gatherOrRefuse(servers.map(removeHeldTables));
  return `${tables.length} tables with ${counts.reduce((sum, rows) => sum + rows, 0)} rows`;
}

async function prepareRebuild(
  servers: readonly ClickHouseServer[],
  held: readonly Replica[],
): Promise<Replica[]> {
  const forEachServer = (
    replicas: readonly Replica[],
    act: (server: ClickHouseServer, own: Replica[]) => Promise<void>,
  ) =>
    gatherOrRefuse(
      servers.map((server) =>
        act(
          server,
          replicas.filter((replica) => replica.server === server),
        ),
      ),
    );
  const tables = groupReplicasByTable(held);

  await forEachServer(held, async (server, own) => {
    if (own.length > 0) await awaitSession(server);
    await setTablesAttached(server, own, false);
  });
  await mapInBatches(tables, ([replica]) => removeZnodes(replica));
  await forEachServer(held, async (server, own) => {
    await writeHeldTables(server, { tables: own });
    await setTablesAttached(server, own, true);
  });

  const planned = await mapInBatches(tables, async (replicas) => {
    const shares = await planShares(replicas);
    return replicas.map((replica, index): Replica => ({ ...replica, share: shares?.[index] ?? "manual" }));
  });
  await forEachServer(planned.flat(), (server, own) => writeHeldTables(server, { tables: own }));
  return planned.flat();
}

/** If the server has no session by then, the next statement fails with the reason. */
async function awaitSession(server: ClickHouseServer): Promise<void> {
  const observe = async () => {
    await query(server, "SELECT count() FROM system.zookeeper WHERE path = '/'");
    return { done: true, found: "a session" };
  };
  await waitFor(() => observeToleratingErrors(observe), { timeoutMs: CONNECT_TIMEOUT_MS, everyMs: 500 });
}

/** The older data may name replicas that have been dropped since. The last replica takes the table's own znodes with it. */
async function removeZnodes(replica: Replica): Promise<void> {
  for (const name of await listReplicaZnodes(replica))
    await run(
      replica,
      `SYSTEM DROP REPLICA ${quoteSqlString(name)} FROM ZKPATH ${quoteSqlString(replica.path)}`,
    );
}

async function listReplicaZnodes({ server, path }: Replica): Promise<string[]> {
  const sql = `SELECT name FROM system.zookeeper WHERE path = ${quoteSqlString(`${path}/replicas`)}`;
  return (await query(server, sql)).flat();
}

/** @returns the number of rows, or 0 for a table that the operator has restored */
async function rebuildTable(replicas: Replicas, log: Log): Promise<number> {
  const shares = replicas.flatMap(({ share, ...replica }) =>
    typeof share === "object" ? { replica, share } : [],
  );
  if (shares.length === 0) {
    if ((await Promise.all(replicas.map(isWritable))).every(Boolean)) return 0;
    throw new Refusal([notRebuiltProblem(replicas[0], "each replica has rows that the others lack")]);
  }
  shares.sort((a, b) => Number(b.share.isFirst) - Number(a.share.isFirst));
  for (const { replica, share } of shares) await restoreReplica(replica, share);

  const expected = shares.reduce((sum, { share }) => sum + share.rows, 0);
  for (const { replica, share } of shares) {
    await run(replica, `SYSTEM SYNC REPLICA ${quoteTable(replica)} LIGHTWEIGHT`);
    // Clients may insert again by now.
    const rows = await countActiveRows(replica);
    log(`${formatTable(replica)} on ${replica.server.host.name}: ${rows} rows, and ${expected} before`);
    if (rows < expected && share.keepsRows)
      throw new Refusal([
        notRebuiltProblem(replica, `${rows} rows of ${expected}. Look for the rest in system.detached_parts`),
      ]);
    // The restore has detached these too. They would stay for good, and take the names of new parts.
    for (const name of await selectDetached(replica, share.outdated))
      await run(
        replica,
        `ALTER TABLE ${quoteTable(replica)} DROP DETACHED PART ${quoteSqlString(name)} SETTINGS allow_drop_detached = 1`,
      );
  }
  return expected;
}

async function restoreReplica(replica: Replica, share: Share): Promise<void> {
  if (!(await listReplicaZnodes(replica)).includes(replica.replica)) {
    const problems = await checkPartNamesUnused(replica, share);
    if (problems.length > 0) throw new Refusal(problems);
    await run(replica, `SYSTEM RESTORE REPLICA ${quoteTable(replica)}`);
  }
  // The server finishes the statement of a run that was killed.
  const observe = async () => ({ done: await isWritable(replica), found: "read-only" });
  if (!(await waitFor(observe, { timeoutMs: CONNECT_TIMEOUT_MS })).done)
    throw new Refusal([notRebuiltProblem(replica, "it is still read-only")]);
  // On the first replica, these are left only if the server has crashed during the restore.
  for (const name of await selectDetached(replica, share.parts))
    await run(replica, `ALTER TABLE ${quoteTable(replica)} ATTACH PART ${quoteSqlString(name)}`);
}

async function selectDetached(replica: Replica, names: readonly string[]): Promise<string[]> {
  const detached = await listDetachedParts(replica);
  return names.filter((name) => detached.has(name));
}

async function isWritable(replica: Replica): Promise<boolean> {
  const sql = `SELECT 1 FROM system.replicas WHERE NOT is_readonly AND ${matchTable(replica)}`;
  return (await query(replica.server, sql)).length > 0;
}

async function countActiveRows(replica: Replica): Promise<number> {
  const sql = `SELECT sum(rows) FROM system.parts WHERE active AND ${matchTable(replica)}`;
  return Number((await query(replica.server, sql))[0]?.[0]);
}

function run({ server }: Replica, sql: string): Promise<unknown> {
  return query(server, sql, STATEMENT_TIMEOUT_MS);
}

const notRebuiltProblem = defineProblem(
  "clickhouse-table-not-rebuilt",
  (replica: Replica, reason: string) => ({
    where: replica.server.host.name,
    found: `that ${formatTable(replica)} could not be rebuilt: ${reason}`,
    expected: "a writable table with every row that its replicas had",
    fix:
      "Fix the cause, and run the same command again. Or finish that table by hand (docs/guides/backup.md), and delete " +
      `${getHeldTablesPath(replica.server)} on every replica first.`,
  }),
);
