/**
 * Migrates ClickHouse 25.8 with everything that it can store in ZooKeeper: 30 replicated tables, a Replicated
 * database, the ON CLUSTER queue, a KeeperMap table and users. An auxiliary ensemble on another server must be
 * unaffected. The ensembles are configured in config.d, in a file that the arguments do not name. Clients are never
 * paused.
 *
 * After each move, every feature takes a write on one replica, and the other replica must have all writes so far.
 */
import { queryClickHouse, waitForWritableTables } from "../../lab/clickhouse";
import { ENSEMBLE_FILES } from "../../lab/clickhouse-config";
import { countInClickHouseLog } from "../../lab/clickhouse-log";
import { CLICKHOUSE_HTTP_PORT, ZK_CLIENT_PORT, type HostSpec } from "../../lab/layout";
import type { Load } from "../../lab/load/process";
import { runOrThrow } from "../../lab/shell";
import { pollUntil } from "../../lab/wait";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const TABLE_NAMES = Array.from({ length: 30 }, (_, index) => `many.t${index}`);
const TABLE_BATCH_SIZE = 10;
const AUXILIARY_XML = "/etc/clickhouse-server/config.d/auxiliary.xml";

const stage = useStage({ scenario: "clickhouse-auxiliary", clickhouseLayout: "config.d" });
const getHostSpec = (name: string) => stage.lab.host(name).spec;
const queryAllReplicas = (sql: string) =>
  Promise.all(stage.clickhouse.map((host) => queryClickHouse(host, sql)));
const readReplicaFiles = (path: string) =>
  stage.clickhouse.map(({ name }) => stage.lab.host(name).readFile(path)?.toString());
const queryAuxiliarySessions = () =>
  queryAllReplicas("SELECT host, client_id FROM system.zookeeper_connection WHERE name = 'other'");

let load: Load;
let before: { readonly sessions: string[]; readonly main: unknown; readonly auxiliary: unknown };
beforeAll(async () => {
  await addAuxiliaryEnsemble();
  await createZooKeeperBackedTables();
  await waitForWritableTables(stage.clickhouse);
  await expectEveryFeatureReplicates();
  const sessions = await queryAuxiliarySessions();
  for (const session of sessions) expect(session).toContain(`${getHostSpec("zk-other1").address}\t`);
  before = {
    sessions,
    main: readReplicaFiles(ENSEMBLE_FILES["config.d"]),
    auxiliary: readReplicaFiles(AUXILIARY_XML),
  };
  load = await stage.startUnpausedLoad();
});

test("up migrates every feature without disturbing clients, and reports the pause that they feel", async () => {
  const output = expectSuccess(await stage.pulumi.up());
  expect(output).toMatch(/DONE +the target is active/);
  await load.waitForWrites();
  const slowest = load.getStatementStats().slowestInsertMs / 1000;
  await expectClickHouseWorksOnEnsemble("new");

  const { clickhouse: reported } = (await stage.pulumi.outputs())["writePauseSeconds"] as {
    clickhouse: number;
  };
  console.log(
    `slowest insert ${slowest} s; reported ${reported} s; ${/writes were paused.*/.exec(output)?.[0]}`,
  );
  // The back-off between an insert's retries can double its wait.
  expect(slowest).toBeLessThanOrEqual(2 * reported + 2);
  for (const { name } of stage.clickhouse)
    expect(countInClickHouseLog(name, "Couldn't start replication")).toBe(0);
});

test("a rollback restores the configuration file exactly", async () => {
  stage.configure((config) => (config["active"] = "source"));
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the source is active/);
  await expectClickHouseWorksOnEnsemble("old");
  expect(readReplicaFiles(ENSEMBLE_FILES["config.d"])).toEqual(before.main);
});

async function expectClickHouseWorksOnEnsemble(side: "old" | "new"): Promise<void> {
  // There is no need to poll, because the move has already verified that all tables are writable.
  expect(
    await queryAllReplicas("SELECT countIf(database = 'many'), sum(is_readonly) FROM system.replicas"),
  ).toEqual(["30\t0", "30\t0"]);
  await expectEveryFeatureReplicates();
  await stage.expectClientsUndisturbed(side);
  expect(await queryAuxiliarySessions()).toEqual(before.sessions);
  expect(readReplicaFiles(AUXILIARY_XML)).toEqual(before.auxiliary);
}

async function addAuxiliaryEnsemble(): Promise<void> {
  const node = `<node><host>${getHostSpec("zk-other1").address}</host><port>${ZK_CLIENT_PORT}</port></node>`;
  const xml = `<clickhouse><auxiliary_zookeepers><other>${node}</other></auxiliary_zookeepers></clickhouse>\n`;
  for (const { name } of stage.clickhouse)
    await runOrThrow(stage.lab.host(name).buildNsenterCommand(["tee", AUXILIARY_XML]), xml);
  await queryAllReplicas("SYSTEM RELOAD CONFIG");
}

async function createZooKeeperBackedTables(): Promise<void> {
  const buildCreateTableSql = (name: string, path: string) =>
    `CREATE TABLE ${name} (n UInt32) ENGINE = ReplicatedMergeTree('${path}/${name}', '{replica}') ORDER BY n`;
  const queryEachReplicaSequentially = async (sql: string) => {
    for (const host of stage.clickhouse) await queryClickHouse(host, sql);
  };
  await queryEachReplicaSequentially("CREATE DATABASE many");
  await forEachTableInBatches((name) =>
    queryEachReplicaSequentially(buildCreateTableSql(name, "/clickhouse/tables")),
  );
  await queryEachReplicaSequentially(buildCreateTableSql("lab.elsewhere", "other:/tables"));
  await queryEachReplicaSequentially(
    "CREATE TABLE lab.map (n UInt32, text String) ENGINE = KeeperMap('/map') PRIMARY KEY n",
  );
  await queryEachReplicaSequentially(
    "CREATE DATABASE shared ENGINE = Replicated('/clickhouse/databases/shared', '{shard}', '{replica}')",
  );
  await queryClickHouse(
    getHostSpec("ck1"),
    "CREATE TABLE shared.rows (n UInt32) ENGINE = ReplicatedMergeTree ORDER BY n",
  );
}

let round = 0;

async function expectEveryFeatureReplicates(): Promise<void> {
  const n = ++round;
  const [writer, reader] =
    n % 2 === 0 ? [getHostSpec("ck1"), getHostSpec("ck2")] : [getHostSpec("ck2"), getHostSpec("ck1")];
  await forEachTableInBatches((name) => queryClickHouse(writer, `INSERT INTO ${name} VALUES (${n})`));
  for (const sql of [
    `INSERT INTO lab.elsewhere VALUES (${n})`,
    `INSERT INTO lab.map VALUES (${n}, 'text')`,
    `INSERT INTO shared.rows VALUES (${n})`,
    `CREATE TABLE shared.made${n} (n UInt32) ENGINE = ReplicatedMergeTree ORDER BY n`,
    `CREATE TABLE lab.made${n} ON CLUSTER lab_cluster (n UInt32) ENGINE = Memory`,
    `CREATE USER user${n} IDENTIFIED BY 'password${n}'`,
  ])
    await queryClickHouse(writer, sql);

  const counts = {
    "merge('many', '^t')": n * TABLE_NAMES.length,
    "lab.elsewhere": n,
    "lab.map": n,
    "shared.rows": n,
    "system.tables WHERE database = 'shared' AND name LIKE 'made%'": n,
    "system.tables WHERE database = 'lab' AND name LIKE 'made%'": n,
    "system.users WHERE storage = 'replicated'": n,
  };
  for (const [what, count] of Object.entries(counts)) {
    await pollUntil(`${reader.name}: ${count} rows in ${what}`, async () => {
      const found = await queryClickHouse(reader, `SELECT count() FROM ${what}`);
      return found === String(count) ? undefined : `it has ${found}`;
    });
  }
  expect([await logInAsNumberedUser(reader, 1), await logInAsNumberedUser(reader, n)]).toEqual([
    "user1",
    `user${n}`,
  ]);
}

async function logInAsNumberedUser({ address }: HostSpec, n: number): Promise<string> {
  const headers = { "X-ClickHouse-User": `user${n}`, "X-ClickHouse-Key": `password${n}` };
  const response = await fetch(`http://${address}:${CLICKHOUSE_HTTP_PORT}/`, {
    method: "POST",
    headers,
    body: "SELECT currentUser()",
  });
  return (await response.text()).trim();
}

async function forEachTableInBatches(act: (tableName: string) => Promise<unknown>): Promise<void> {
  for (let index = 0; index < TABLE_NAMES.length; index += TABLE_BATCH_SIZE)
    await Promise.all(TABLE_NAMES.slice(index, index + TABLE_BATCH_SIZE).map(act));
}
