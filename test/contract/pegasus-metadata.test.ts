/**
 * What a recovery keeps of the metadata, on a real ZooKeeper. First the fake Pegasus loses what the real Pegasus lost
 * (recorded/recover_loses_envs.txt), and the steps bring it back. The other tests write znodes as Pegasus's sources do.
 */
import type { JsonObject } from "../../core/engine/step";
import { observeMetadata, RECOVERING } from "../../core/consumers/pegasus/metadata";
import { readApps } from "../../core/consumers/pegasus/read/apps";
import { getAppEnvs } from "../../core/consumers/pegasus/read/envs";
import { findUnhealthy } from "../../core/consumers/pegasus/read/judge";
import { loadSettings, saveSettings } from "../../core/consumers/pegasus/table-settings";
import { callLeader } from "../lab/pegasus/server/protocol";
import { recordedText } from "../unit/pegasus/recorded";
import { FakeRuntime } from "../unit/runtime";
import { PegasusCluster, until, type StandIn } from "./pegasus-cluster";
import { answerOf, leads } from "./pegasus-scene";
import { zkwireScene } from "./zkwire-scene";
import { loopback } from "./zookeeper";
import { ensembleOn, handlers, stepIn } from "../unit/pegasus/scene";

jest.setTimeout(90_000);

const zookeeper = zkwireScene("3.7.1");
const PLACE = { consumer: "pegasus", metas: [{ name: "meta" }] };

let runtime: FakeRuntime;
let said: string[];
/** The roots that stand for the abandoned ensemble and the destination. */
let left: string;
let joined: string;
let tests = 0;

beforeEach(() => {
  runtime = new FakeRuntime(["meta", "zk", "dead"]);
  runtime.host("zk").dial = (port) => loopback().dial(port);
  runtime.host("meta").files.set("/config.ini", Buffer.from("[zookeeper]\nhosts_list = zk:2181\n"));
  said = [];
  [left, joined] = [`/left${++tests}`, `/joined${tests}/onebox`];
});

const connectString = (names: readonly string[] = ["dead", "zk"]) =>
  names.map((name) => `${name}:${zookeeper.server.port}`).join();
const ensemble = () => ensembleOn("source", connectString()).on(runtime);

interface Given {
  readonly root?: string;
  readonly path?: string;
  readonly servers?: readonly string[];
  readonly acceptLost?: boolean;
}

/** Applies a step, and expects it to be observed as done afterwards. No meta is running. */
async function run(kind: string, { root, path = "/config.ini", servers, acceptLost }: Given) {
  const stepping = {
    params: { metas: [{ name: "meta", port: 34601, names: [] }] },
    args: { clusterRoot: root, configPath: path, acceptLost },
    source: connectString(servers),
    target: connectString(servers),
  };
  const context = {
    ...stepIn(runtime, kind, stepping),
    say: (line: string) => said.push(line),
  };
  await handlers[kind]!.apply(context);
  expect(await handlers[kind]!.observe({ ...context, applied: true })).toMatchObject({ done: true });
}

const save = (more: Given = {}) => run("pg.saveSettings", { root: left, ...more });
const clear = () => run("pg.clearRoot", { root: joined });
const restore = (more: Given = {}) => run("pg.restoreSettings", { root: joined, ...more });

test("recover_loses_envs.txt: the fake loses the same settings, and the restore brings them all back", async () => {
  const cluster = await PegasusCluster.create();
  const hosts = `127.0.0.1:${zookeeper.server.port}`;
  const listTables = () => answerOf(cluster, "ls -a -d", readApps);
  const healthy = () => until("healthy tables", async () => findUnhealthy(await listTables()).length === 0);
  const envs = () => {
    const { command, read } = getAppEnvs(["t2", "t3"]);
    return answerOf(cluster, command, read);
  };
  const isWritten = async () => {
    const { view } = await callLeader(cluster.metas, "view", { task: "test" });
    const { pid = "", primary } = view?.apps.find(({ app_name }) => app_name === "t2")?.partitions[0] ?? {};
    return (
      (await callLeader([primary?.name ?? ""], "write", { gpid: pid, key: "a", value: "c" })).err === "ERR_OK"
    );
  };
  const lead = async (meta: StandIn) => (await until("a leader", () => leads(cluster, meta)), meta);
  try {
    const first = await lead(cluster.meta(0, { hosts, root: left }));
    const replicas = [0, 1, 2].map((index) => cluster.replica(index));
    await healthy();
    const recorded = recordedText("recover_loses_envs.txt").match(/^# create .*/gm) ?? [];
    const commands = [
      ...recorded.flatMap((line) => line.slice(2).split("; ")),
      "create gone -p 1",
      "drop gone",
    ];
    await answerOf(cluster, commands.join("\n"), String);
    await until("a denied write", async () => !(await isWritten()));
    const before = await envs();
    const logged = replicas.map((one) => cluster.logOf(one).length);
    await cluster.stop(first);
    await until("the end of the leases", () =>
      replicas.every((one, at) => cluster.logOf(one).includes("@ PS_INACTIVE", logged[at])),
    );

    const path = "/meta0.ini";
    runtime.host("meta").files.set(path, Buffer.from(cluster.file("meta0.ini")));
    await expect(save({ path })).rejects.toThrow(
      "found the dropped table gone (5), which the recovery would restore;",
    );
    await save({ path, acceptLost: true });
    await clear();
    const recovering = cluster.meta(0, { hosts, root: joined, recover: true });
    await until("waiting for recovery", () =>
      cluster.logOf(recovering).includes("administrator should recover"),
    );
    expect(await answerOf(cluster, `recover -s ${cluster.replicas.join(",")}`, String)).toContain("ERR_OK");
    await healthy();
    expect(await envs()).toEqual([{}, { "replica.write_throttling": "1000*delay*100" }]);
    expect((await listTables()).at(-1)).toMatchObject({ name: "gone", status: "AVAILABLE" });
    await until("a write that should be denied", isWritten);

    await cluster.stop(recovering);
    await restore();
    await lead(cluster.meta(0, { hosts, root: joined }));
    await healthy();
    expect(await envs()).toEqual(before);
    expect(before[1]).toEqual({ "replica.write_throttling": "5000*delay*10" });
    await until("a denied write", async () => !(await isWritten()));
  } finally {
    await cluster.remove();
  }
});

/** A table as a real meta wrote it. */
const REAL = JSON.parse(/b'(\{"status".*)'/.exec(recordedText("zk_dump_full.txt"))?.[1] ?? "") as JsonObject;
const DROPPED = { status: "app_status::AS_DROPPED" };

async function put(path: string, data = ""): Promise<void> {
  const parent = path.slice(0, path.lastIndexOf("/"));
  if (parent !== "" && !(await zookeeper.client.exists(parent))) await put(parent);
  await zookeeper.client.create(path, Buffer.from(data));
}

/** Tables with one partition, and the ids 1, 2, … */
async function putTables(root: string, ...tables: JsonObject[]): Promise<void> {
  for (const [at, table] of tables.entries()) {
    const app = { ...REAL, app_id: at + 1, app_name: `t${at + 1}`, partition_count: 1, ...table };
    await put(`${root}/apps/${at + 1}`, JSON.stringify(app));
    await put(`${root}/apps/${at + 1}/0`);
  }
}

/** Writes these tables as a recovery would, runs the restore, and returns the resulting tables. */
async function restored(tables: JsonObject[], more: Given = {}): Promise<JsonObject[]> {
  await clear();
  await putTables(joined, ...tables);
  await restore(more);
  const data = await zookeeper.client.getDatas(tables.map((_, at) => `${joined}/apps/${at + 1}`));
  return data.map((bytes) => JSON.parse(String(bytes)) as JsonObject);
}

const savedBefore = (isCurrent: boolean) =>
  saveSettings(runtime, PLACE, {
    isCurrent,
    tables: [{ id: 1, name: "then", isDropped: false, envs: { of: "then" } }],
  });

test("lists everything that a recovery would lose, and nothing for an ordinary cluster", async () => {
  const lost = async () => (await observeMetadata(ensemble(), { root: left, lock: `${left}/lock` }))?.lost;
  await putTables(left, {});
  for (const path of ["backup", "bulk_load", "lock/dsn.meta.server.leader", "apps/1/duplication"])
    await put(`${left}/${path}`);
  expect(await lost()).toEqual([]);

  await put(`${left}/apps/2`, JSON.stringify({ ...REAL, partition_count: 2, quota: 5 }));
  await put(`${left}/apps/3`, "garbage");
  const paths = [
    "apps/2/0",
    "apps/1/duplication/77",
    "backup/daily",
    "bulk_load/1",
    "ranger_policy_meta_root",
    "news",
  ];
  for (const path of paths) await put(`${left}/${path}`);
  expect(await lost()).toEqual([
    "1 duplications: table 1 #77",
    "1 backup policies: daily",
    "1 bulk loads: 1",
    "1 unfinished partition splits: table 2",
    "the ranger policies",
    `3 znodes or fields that this program does not know: ${left}/news, quota of ${left}/apps/2, ${left}/apps/3`,
  ]);
  await expect(save()).rejects.toThrow(/1 duplications.*acceptLost: true/);
});

test("the abandoned ensemble overrides the earlier record, and other fields stay as recovered", async () => {
  await savedBefore(true);
  await putTables(left, { envs: { users: 'ä "b"' }, atomic_idempotent: 1, init_partition_count: 7 });
  await save();
  expect(await restored([{ app_name: "before_rename", envs: { deleted: "1" } }])).toEqual([
    { ...REAL, app_name: "t1", partition_count: 1, envs: { users: 'ä "b"' }, atomic_idempotent: 1 },
  ]);
  await restore();
});

test("a dropped table that comes back has its last envs, and does not take the name of a live one", async () => {
  await putTables(left, { app_name: "orders" }, { ...DROPPED, app_name: "orders", envs: { users: "alice" } });
  await save({ acceptLost: true });
  expect(await restored([{ app_name: "orders__1" }, { app_name: "orders" }])).toMatchObject([
    { app_name: "orders" },
    { app_name: "orders__2", envs: { users: "alice" } },
  ]);
});

test("dropped canaries and Pegasus's own placeholders need no acceptLost", async () => {
  const names = ["pulumi_zookeeper_canary_1", "__drop_holder__2"];
  await putTables(left, ...names.map((app_name) => ({ ...DROPPED, app_name })));
  await expect(save()).resolves.toBeUndefined();
});

test("a root that was recovered but not restored is not trusted", async () => {
  await savedBefore(true);
  await putTables(left, { envs: { of: "its creation" } });
  await put(`${left}/${RECOVERING}`);
  await save();
  expect(await restored([{}])).toMatchObject([{ envs: { of: "then" } }]);
});

test("uses the leading meta's record if the abandoned ensemble dies after the metas have stopped", async () => {
  await savedBefore(true);
  await save({ servers: ["dead"] });
  expect(await restored([{}])).toMatchObject([{ app_name: "then", envs: { of: "then" } }]);
});

test("if the ensemble was lost earlier, with acceptLost, tables get the envs of the last move and newer tables are reported", async () => {
  await savedBefore(false);
  await expect(save({ servers: ["dead"] })).rejects.toThrow(/envs that are unknown.*acceptLost: true/);
  await save({ servers: ["dead"], acceptLost: true });

  await expect(restored([{}, { envs: { of: "its creation" } }])).rejects.toThrow(
    /no saved envs of table t2 \(2\).*acceptLost/,
  );
  await restore({ acceptLost: true });

  const tables = (await observeMetadata(ensemble(), { root: joined, lock: joined }))?.tables;
  expect(tables).toMatchObject([{ name: "t1", envs: { of: "then" } }, { envs: { of: "its creation" } }]);
  expect(said.join("\n")).toMatch(/those of the last move.*no saved envs of table t2/s);
});

describe("recording the tables again after a copy", () => {
  /** @param stopped the result of the step that made sure that the meta is down */
  async function recordAgain(stopped: JsonObject) {
    await savedBefore(true);
    await putTables(joined, { envs: { of: "now" }, max_replica_count: 2 }, DROPPED);
    const params = { metas: [{ name: "meta", port: 34601, names: [] }], root: joined };
    const context = {
      ...stepIn(runtime, "pg.recordAgain", { params, target: connectString() }),
      result: () => stopped,
    };
    const { done } = await handlers["pg.recordAgain"]!.observe(context);
    const result = await handlers["pg.recordAgain"]!.apply(context);
    return { done, result, saved: await loadSettings(runtime, PLACE) };
  }

  test("a meta has run since the fence: its tables and envs become the expectation", async () => {
    const { done, result, saved } = await recordAgain({ ranOn: [connectString()], settled: true });
    expect(done).toBe(false);
    expect(saved).toMatchObject({ isCurrent: true, tables: [{ envs: { of: "now" } }, { isDropped: true }] });
    // The result goes into the journal, which must not hold envs.
    expect(result).toEqual({
      tables: [
        { id: 1, name: "t1", status: "AVAILABLE", partitions: 1, replicas: 2 },
        { id: 2, name: "t2", status: "DROPPED", partitions: 1, replicas: 3 },
      ],
    });
  });

  test("no meta has run: the first record stays", async () => {
    const { done, result, saved } = await recordAgain({});
    expect([done, result]).toEqual([true, {}]);
    expect(saved).toMatchObject({ tables: [{ envs: { of: "then" } }] });
  });
});
