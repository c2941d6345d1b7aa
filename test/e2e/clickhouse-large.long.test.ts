/**
 * Migrates ClickHouse 25.8 with everything that it can store in ZooKeeper: 300 replicated tables, a Replicated
 * database, the ON CLUSTER queue, a KeeperMap table and users. An auxiliary ensemble on another server must be
 * unaffected. The ensembles are configured in config.d, in a file that the arguments do not name. Clients are never
 * paused.
 *
 * After each move, every feature takes a write on one replica, and the other replica must have all writes so far.
 */
import { query, untilWritable } from "../lab/clickhouse";
import { ENSEMBLE_FILES } from "../lab/clickhouse-config";
import { CLICKHOUSE_HTTP_PORT, ZK_CLIENT_PORT, type HostSpec } from "../lab/layout";
import { modeOf } from "../lab/old-zookeeper";
import { must } from "../lab/shell";
import { until } from "../lab/wait";
import { ended } from "./harness/expect";
import { useStage } from "./harness/stage";

const MANY = Array.from({ length: 300 }, (_, at) => `many.t${at}`);
const AT_A_TIME = 10;
const AUXILIARY_XML = "/etc/clickhouse-server/config.d/auxiliary.xml";

const stage = useStage({ scenario: "clickhouse-auxiliary", clickhouseLayout: "config.d" });
const replica = (name: string) => stage.lab.host(name).spec;
const onEach = (sql: string) => Promise.all(stage.clickhouse.map((host) => query(host, sql)));
const files = (path: string) =>
  stage.clickhouse.map(({ name }) => stage.lab.host(name).peek(path)?.toString());
const auxiliarySessions = () =>
  onEach("SELECT host, client_id FROM system.zookeeper_connection WHERE name = 'other'");

let before: { readonly sessions: string[]; readonly main: unknown; readonly auxiliary: unknown };
beforeAll(async () => {
  await addAuxiliaryEnsemble();
  await createEverything();
  await untilWritable(stage.clickhouse);
  await expectEverythingWorks();
  const sessions = await auxiliarySessions();
  for (const session of sessions) expect(session).toContain(`${replica("zk-other1").address}\t`);
  before = { sessions, main: files(ENSEMBLE_FILES["config.d"]), auxiliary: files(AUXILIARY_XML) };
  await stage.startUnpausedLoad();
});

test("up migrates every feature without disturbing clients", async () => {
  expect(ended(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  await expectOn("new");
});

test("a rollback restores the configuration file exactly", async () => {
  stage.configure((config) => (config["active"] = "source"));
  expect(ended(await stage.pulumi.up())).toMatch(/DONE +the source is active/);
  await expectOn("old");
  expect(files(ENSEMBLE_FILES["config.d"])).toEqual(before.main);
});

test("a second migration succeeds", async () => {
  stage.configure();
  expect(ended(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  await expectOn("new");
});

test("after finalizing, everything works without the source and its data", async () => {
  stage.configure((config) => {
    config["finalized"] = true;
    config.options["cleanUpSource"] = true;
  });
  expect(ended(await stage.pulumi.up())).toContain("remove the old ensemble's data");
  expect(await Promise.all(stage.old.map(modeOf))).not.toContain("leader");
  await expectOn("new");
});

async function expectOn(side: "old" | "new"): Promise<void> {
  // There is no need to poll, because the move has already verified that all tables are writable.
  expect(await onEach("SELECT countIf(database = 'many'), sum(is_readonly) FROM system.replicas")).toEqual([
    "300\t0",
    "300\t0",
  ]);
  await expectEverythingWorks();
  await stage.expectUnnoticed(side);
  expect(await auxiliarySessions()).toEqual(before.sessions);
  expect(files(AUXILIARY_XML)).toEqual(before.auxiliary);
}

async function addAuxiliaryEnsemble(): Promise<void> {
  const node = `<node><host>${replica("zk-other1").address}</host><port>${ZK_CLIENT_PORT}</port></node>`;
  const xml = `<clickhouse><auxiliary_zookeepers><other>${node}</other></auxiliary_zookeepers></clickhouse>\n`;
  for (const { name } of stage.clickhouse)
    await must(stage.lab.host(name).enter(["tee", AUXILIARY_XML]), xml);
  await onEach("SYSTEM RELOAD CONFIG");
}

async function createEverything(): Promise<void> {
  const table = (name: string, path: string) =>
    `CREATE TABLE ${name} (n UInt32) ENGINE = ReplicatedMergeTree('${path}/${name}', '{replica}') ORDER BY n`;
  const inTurn = async (sql: string) => {
    for (const host of stage.clickhouse) await query(host, sql);
  };
  await inTurn("CREATE DATABASE many");
  await forMany((name) => inTurn(table(name, "/clickhouse/tables")));
  await inTurn(table("lab.elsewhere", "other:/tables"));
  await inTurn("CREATE TABLE lab.map (n UInt32, text String) ENGINE = KeeperMap('/map') PRIMARY KEY n");
  await inTurn(
    "CREATE DATABASE shared ENGINE = Replicated('/clickhouse/databases/shared', '{shard}', '{replica}')",
  );
  await query(replica("ck1"), "CREATE TABLE shared.rows (n UInt32) ENGINE = ReplicatedMergeTree ORDER BY n");
}

let round = 0;

async function expectEverythingWorks(): Promise<void> {
  const n = ++round;
  const [writer, reader] = n % 2 === 0 ? [replica("ck1"), replica("ck2")] : [replica("ck2"), replica("ck1")];
  await forMany((name) => query(writer, `INSERT INTO ${name} VALUES (${n})`));
  for (const sql of [
    `INSERT INTO lab.elsewhere VALUES (${n})`,
    `INSERT INTO lab.map VALUES (${n}, 'text')`,
    `INSERT INTO shared.rows VALUES (${n})`,
    `CREATE TABLE shared.made${n} (n UInt32) ENGINE = ReplicatedMergeTree ORDER BY n`,
    `CREATE TABLE lab.made${n} ON CLUSTER lab_cluster (n UInt32) ENGINE = Memory`,
    `CREATE USER user${n} IDENTIFIED BY 'password${n}'`,
  ])
    await query(writer, sql);

  const counts = {
    "merge('many', '^t')": n * MANY.length,
    "lab.elsewhere": n,
    "lab.map": n,
    "shared.rows": n,
    "system.tables WHERE database = 'shared' AND name LIKE 'made%'": n,
    "system.tables WHERE database = 'lab' AND name LIKE 'made%'": n,
    "system.users WHERE storage = 'replicated'": n,
  };
  for (const [what, count] of Object.entries(counts)) {
    await until(`${reader.name}: ${count} rows in ${what}`, async () => {
      const found = await query(reader, `SELECT count() FROM ${what}`);
      return found === String(count) ? undefined : `it has ${found}`;
    });
  }
  expect([await logIn(reader, 1), await logIn(reader, n)]).toEqual(["user1", `user${n}`]);
}

async function logIn({ address }: HostSpec, n: number): Promise<string> {
  const headers = { "X-ClickHouse-User": `user${n}`, "X-ClickHouse-Key": `password${n}` };
  const response = await fetch(`http://${address}:${CLICKHOUSE_HTTP_PORT}/`, {
    method: "POST",
    headers,
    body: "SELECT currentUser()",
  });
  return (await response.text()).trim();
}

async function forMany(act: (tableName: string) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < MANY.length; at += AT_A_TIME)
    await Promise.all(MANY.slice(at, at + AT_A_TIME).map(act));
}
