/**
 * Another person changes a Pegasus cluster during its move, by starting a stopped meta server, creating or dropping a
 * table, or writing to the abandoned ensemble. No such change may be lost. The same command must succeed, or say what
 * the operator has to decide.
 */
import type { ActiveSide } from "../../core/engine/operation";
import { connectZooKeeper } from "../../core/zookeeper/protocol/client/connect";
import type { HostSpec } from "../lab/layout";
import { PEGASUS_ROOT } from "../lab/pegasus-hosts";
import { until } from "../lab/wait";
import { dialDirectly } from "./direct/dial";
import {
  betweenSteps,
  cutOffFromOperator,
  diesAt,
  expectSaid,
  reconnectToOperator,
  within,
} from "./direct/faults";
import { after, BACKUP_META_STOPPED, PRIMARY_META_STOPPED, type Place } from "./direct/places";
import { PegasusScene, type ClusterLook, type Method } from "./direct/pegasus";
import type { OnStep } from "./direct/scene";
import { faultsOf, impatient } from "./direct/pegasus-faults";

const SOMEBODY_ELSES = `${PEGASUS_ROOT}/somebody-elses`;

let pegasus: PegasusScene;
let before: ClusterLook;
let originals: string[];
beforeAll(async () => {
  pegasus = await PegasusScene.open("pegasus-single");
  before = await pegasus.observe();
  originals = await pegasus.configs();
});
afterAll(() => pegasus?.close());

const cut = faultsOf(() => pegasus);
const by = (method: Method, active: ActiveSide) => impatient(pegasus, method, active);

test.each<[Method, ActiveSide, Place]>([
  ["copy", "target", after("tree.verifyCopy")],
  ["copy", "source", after("pg.ensureStopped")],
  ["recover", "target", PRIMARY_META_STOPPED],
  ["recover", "source", after("pg.ensureStopped")],
])(
  "a table that is created on a meta which rebooted after the fence survives %s to the %s",
  async (method, active, place) => {
    const args = by(method, active);
    const table = `by_${method}_to_${active}`;
    const left = active === "target" ? "old" : "new";

    const told = await betweenSteps(
      (onStep) => pegasus.scene.up(args, onStep),
      place,
      () => cut["loses its power"].begin("pg-meta2"),
    );
    expectSaid(told, "pg-meta2");
    await cut["loses its power"].end("pg-meta2");
    await pegasus.observe();
    expect(await pegasus.shell("cluster_info")).toContain(pegasus.ensemble(left));
    await make(table);

    expect(await within(pegasus.scene.up(args))).toMatchObject({ failed: "" });
    await pegasus.expectOn(active === "target" ? "new" : "old", before);
  },
);

test("a run that starts over restores the original meta level, not the level that it set itself", async () => {
  expect(await within(pegasus.scene.up(by("copy", "target")))).toMatchObject({ failed: "" });
  const args = by("copy", "source");
  const { primary, backup } = await pegasus.leader();

  const told = await betweenSteps(
    (onStep) => pegasus.scene.up(args, onStep),
    after("pg.setBlind"),
    () => cutOffFromOperator(pegasus.scene, primary),
  );
  expect(told.failed).toContain(primary);
  await reconnectToOperator(pegasus.scene, primary);
  await pegasus.service(backup, "start");

  const again = await within(pegasus.scene.up(args));
  expect(again).toMatchObject({ failed: "", said: expect.stringContaining("starting over") });
  await pegasus.expectOn("old", before);
});

test("if a meta is started after all were stopped, the run starts over and keeps its first backup", async () => {
  expect(await within(pegasus.scene.up(by("copy", "target")))).toMatchObject({ failed: "" });
  const args = by("copy", "source");
  await make("after_the_move");
  const { backup } = await pegasus.leader();
  const dies = diesAt(PRIMARY_META_STOPPED);
  expect((await within(pegasus.scene.up(args, dies))).failed).toContain("dies here");
  await pegasus.service(backup, "start");

  const again = await within(pegasus.scene.up(args));
  expect(again).toMatchObject({ failed: "", said: expect.stringContaining("starting over") });
  await pegasus.expectOn("old", before);
  const first = await dumpBefore("zk-old1", "set-aside-*-2.dump.gz");
  // The first dump predates the first attempt, which had already copied the new table.
  expect(first).toContain('"app_name":"stat"');
  expect(first).not.toContain("after_the_move");
});

test("if a client writes to the abandoned ensemble, the same command copies its writes once it has stopped", async () => {
  expect(await within(pegasus.scene.up(by("copy", "target")))).toMatchObject({ failed: "" });
  const args = by("copy", "source");
  const writer = await writeOn(pegasus.scene.newEnsemble[0]);
  const stopped = await within(pegasus.scene.up(args));
  await writer.stop();
  expect(stopped.failed).toContain("the two sides differ after the copy");

  expect(await within(pegasus.scene.up(args))).toMatchObject({ failed: "" });
  await pegasus.expectOn("old", before);
  // The foreign znode was copied too, and a recovery would lose it.
  expect((await within(pegasus.scene.up(by("recover", "target")))).failed).toContain(SOMEBODY_ELSES);
  const client = await connectZooKeeper({ host: dialDirectly(pegasus.lab.oldEnsemble[0]), port: 2181 });
  await client.delete(SOMEBODY_ELSES).finally(() => client.close());
});

test("if a meta is started before the recovery, the run starts over and keeps its first backup of the root", async () => {
  const args = by("recover", "target");
  const dies = diesAt(after("pg.edit", { host: "pg-meta2" }));
  expect((await within(pegasus.scene.up(args, dies))).failed).toContain("dies here");
  await pegasus.service("pg-meta1", "start");

  const again = await within(pegasus.scene.up(args));
  expect(again).toMatchObject({ failed: "", said: expect.stringContaining("starting over") });
  await pegasus.expectOn("new", before);
  expect(await dumpBefore("pg-meta1", "pegasus-root-*-2.dump.gz")).toContain('"app_name":"stat"');

  const waits = diesAt(after("start for recovery"));
  expect((await within(pegasus.scene.up(by("recover", "source"), waits))).failed).toContain("dies here");
  // The root is now empty, so treating a copy as complete would lose every table.
  for (const active of ["source", "target"] as const)
    expect((await within(pegasus.scene.up(by("copy", active)))).failed).toContain("a recovery is half done");
  expect(await within(pegasus.scene.up(by("recover", "source")))).toMatchObject({ failed: "" });
  await pegasus.expectOn("old", before);
});

// A recovery would be refused from here on, because it would restore the dropped table.
test("a table that is dropped after it was recorded stops the repointing until acceptLost is set", async () => {
  await make("to_be_dropped");
  const told = await betweenSteps(
    (onStep) => pegasus.scene.up(by("copy", "target"), onStep),
    after("pg.record"),
    () => pegasus.shell("drop to_be_dropped"),
  );
  expect(told.failed).toMatch(/table to_be_dropped .* is gone.*acceptLost: true/);

  const accepting = pegasus.args("copy", (consumer) => (consumer["acceptLost"] = true));
  expect(await within(pegasus.scene.up({ ...accepting, active: "target" }))).toMatchObject({ failed: "" });
  before = { ...(await pegasus.observe()), level: before.level };
  await pegasus.expectOn("new", before);
});

test("if too few replica servers are ALIVE in a rollback, the same command restores the meta level after the fix", async () => {
  const args = by("copy", "source");
  const dead = ["pg-rep1", "pg-rep2"];
  await Promise.all(dead.map(cut["loses its power"].begin));
  await until("a freezed cluster", async () => {
    const info = await pegasus.shell("cluster_info");
    return info.includes(": freezed") ? undefined : info;
  });

  const stopped = await within(pegasus.scene.up(args));
  expect(stopped.failed).toContain("not healthy 30 s after the metas started");
  await Promise.all(dead.map(cut["loses its power"].end));
  expect(await within(pegasus.scene.up(args))).toMatchObject({ failed: "" });

  before = { ...before, replicaServers: (await pegasus.observe()).replicaServers };
  await pegasus.expectOn("old", before);
});

test("a table that is created after the rollback's copy survives, because the next migration finishes the rollback first", async () => {
  expect(await within(pegasus.scene.up(by("copy", "target")))).toMatchObject({ failed: "" });
  expect(await within(pegasus.scene.back(by("copy", "source")))).toMatchObject({ failed: "" });
  await pegasus.service("pg-meta2", "start");
  await make("after_the_way_back");

  const moved = await within(pegasus.scene.up(by("copy", "target")));
  expect(moved).toMatchObject({ failed: "", said: expect.stringContaining("that move is finished first") });
  await pegasus.expectOn("new", before);
});

test("a table that is created after the cluster was recorded is not overwritten by the copy", async () => {
  expect(await within(pegasus.scene.up(by("copy", "target")))).toMatchObject({ failed: "" });
  expect(await within(pegasus.scene.back(by("copy", "source")))).toMatchObject({ failed: "" });
  await keepMetasDown();
  let backup = "";
  const dies: OnStep = (event) => {
    backup = event.step.host;
    diesAt(BACKUP_META_STOPPED)(event);
  };
  expect((await within(pegasus.scene.up(by("copy", "target"), dies))).failed).toContain("dies here");
  await pegasus.service(backup, "start");
  await make("after_the_record");

  const refused = await within(pegasus.scene.up(by("copy", "target")));
  expect(refused.failed).toContain(backup);
  expect(refused.failed).toContain("active as it was before");

  expect(await within(pegasus.scene.up(by("copy", "source")))).toMatchObject({ failed: "" });
  await pegasus.expectOn("old", before);
});

test("a table that is created by an already edited meta after a failed repointing survives the rollback", async () => {
  const { primary, backup } = await pegasus.leader();
  const told = await betweenSteps(
    (onStep) => pegasus.scene.up(by("copy", "target"), onStep),
    after("pg.copyAgain"),
    () => cut["loses its power"].begin(primary),
  );
  expectSaid(told, primary);
  expect(told.failed).not.toBe("");
  await pegasus.scene.lab.host(primary).start();
  await pegasus.service(primary, "stop");
  await pegasus.service(backup, "start");
  await make("by_the_edited_one");
  // The next run stops this meta server, but dies before its journal says so.
  const dies = diesAt(after("pg.ensureStopped"));
  expect((await within(pegasus.scene.up(by("copy", "target"), dies))).failed).toContain("dies here");
  expect(await pegasus.scene.on(backup, "/usr/bin/ss -Hltn 'sport = :34601'")).toBe("");

  expect(await within(pegasus.scene.up(by("copy", "source")))).toMatchObject({ failed: "" });
  await pegasus.expectOn("old", before);
  expect(await pegasus.configs()).toEqual(originals);
});

/** Stops the meta servers and cancels the primary's automatic restart, as if their hosts had rebooted without them. */
async function keepMetasDown(): Promise<void> {
  const script = `for folder in /var/lib/pulumi-zookeeper/*/meta-34601; do
    [ ! -d "$folder" ] || { touch "$folder/cancel" && flock "$folder/runs" rm -r "$folder"; }
  done`;
  for (const { name } of pegasus.metas) {
    await pegasus.scene.on(name, script);
    await pegasus.service(name, "stop");
  }
}

/**
 * Returns the znode data in the first attempt's dump.
 * @param second a glob for the dump of the restarted run
 */
async function dumpBefore(host: string, second: string): Promise<string> {
  const script = `set -- $(ls -t /var/lib/pulumi-zookeeper/*/${second}) && zcat "\${1%-2.dump.gz}.dump.gz"`;
  const lines = (await pegasus.scene.on(host, script))
    .split("\n")
    .map((line) => JSON.parse(line) as { data?: string });
  return lines.map(({ data }) => Buffer.from(data ?? "", "base64").toString()).join("\n");
}

/** Writes below the cluster's root as fast as the server accepts it, to a znode that no meta server reads. */
async function writeOn(server: HostSpec | undefined): Promise<{ stop: () => Promise<void> }> {
  const client = await connectZooKeeper({ host: dialDirectly(server), port: 2181 });
  await client.create(SOMEBODY_ELSES, Buffer.from("0"));
  let stopped = false;
  const writing = (async () => {
    for (let n = 0; !stopped; n++)
      await client.setData(SOMEBODY_ELSES, Buffer.from(String(n).padStart(9, "0")));
  })();
  return {
    async stop() {
      stopped = true;
      await writing;
      await client.close();
    },
  };
}

/** Creates a table through the leading meta server, and adds it to the state that later checks expect. */
async function make(table: string): Promise<void> {
  await pegasus.observe();
  expect(await pegasus.shell(`create ${table} -p 4`)).toContain("succeed");
  before = { ...(await pegasus.observe()), level: before.level };
  expect(before.tables.join("\n")).toContain(table);
}
