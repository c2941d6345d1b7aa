/** What we record about a cluster before its metas stop. We refuse if a copy would overwrite a meta's writes. */
import { folderOf } from "../../../core/journal/folder";
import { pegasus } from "../../../core/consumers/pegasus/consumer";
import { Refusal } from "../../../core/engine/errors";
import type { JsonObject } from "../../../core/engine/step";
import { recordUnexpectedStart, settleUnexpectedStarts } from "../../../core/journal/unexpected-starts";
import { contextOf, World } from "../world";
import { recordedCluster, recordedRun } from "./recorded";
import { CONFIG_PATH, runMeta } from "./running-meta";

const SOURCE = "10.0.0.1:2181";
const TARGET = "10.0.1.1:2181";
const METAS = [{ name: "pg-meta1", port: 34601, names: ["pg-meta1:34601"] }];
const RECORD = {
  id: "record pegasus",
  host: "pg-meta1",
  kind: "pg.record",
  args: {
    consumer: "pegasus",
    shell: { run: "run.sh shell", on: "pg-meta1", metas: METAS },
    strict: false,
    from: SOURCE,
    over: { servers: TARGET, left: SOURCE, path: CONFIG_PATH, consumer: "pegasus", since: "move-1" },
    metas: METAS,
    lease: { fd_lease_seconds: 9 },
  },
  says: "back up",
};

/** A running cluster that is blind, recorded from a real one. @param hostsList the list that its meta has loaded */
const blindCluster = (hostsList: string) => clusterAt("blind", hostsList);

/** A cluster recorded from a real one, except for the level in force. It was set to steady. */
function clusterAt(level: string, hostsList = SOURCE): World {
  const world = new World(["pg-meta1"]);
  const host = world.host("pg-meta1");
  const cluster = recordedCluster(
    "shell_cluster_info_blind.txt",
    "shell_nodes_d_blind.txt",
    "shell_ls_a.txt",
  );
  host.answer = (text) => {
    if (text.includes("cluster_info")) return cluster.replace(": blind", `: ${level}`);
    if (text.includes("get_meta_level")) return recordedRun("shell_get_meta_level.txt").stdout;
    return "";
  };
  runMeta(host, hostsList);
  return world;
}

const recordOn = (world: World, more: JsonObject = {}) =>
  pegasus.handlers["pg.record"]!.apply(contextOf({ ...RECORD, args: { ...RECORD.args, ...more } }, world));

test("a run that starts over gives back the level that it found at first, not the one that it has set", async () => {
  const world = blindCluster(SOURCE);
  const kept = `${folderOf(world.migration)}/pegasus-record.json`;
  expect(await recordOn(world)).toMatchObject({ level: "blind", apps: [{}, {}, {}] });

  const earlier = JSON.parse(world.host("pg-meta1").files.get(kept)!.toString());
  world.host("pg-meta1").files.set(kept, Buffer.from(JSON.stringify({ ...earlier, level: "steady" })));
  const again = await recordOn(world);
  expect(again).toMatchObject({ level: "steady", apps: [{}, {}, {}] });
  expect(again).not.toHaveProperty("run");

  // Another run's record says nothing about what this one found.
  const other = { ...earlier, level: "steady", run: "run-0" };
  world.host("pg-meta1").files.set(kept, Buffer.from(JSON.stringify(other)));
  expect(await recordOn(world)).toMatchObject({ level: "blind" });
});

test("too few replica servers are ALIVE: the level that is given back is the one that was set, not freezed", async () => {
  expect(await recordOn(clusterAt("freezed"))).toMatchObject({ level: "steady", freezed: true });
  expect(await recordOn(clusterAt("steady"))).toMatchObject({ level: "steady", freezed: false });
});

test("a recovery goes by the replica servers that are ALIVE: one that was, and has not reported yet, is waited for", async () => {
  const world = blindCluster(SOURCE);
  const host = world.host("pg-meta1");
  const { answer } = host;
  let looks = 0;
  host.answer = (text, ...more) => {
    const said = answer?.(text, ...more) ?? "";
    if (!text.includes("nodes -d") || ++looks > 1) return said;
    return said
      .replace(/(pg-rep2:34802 +)ALIVE  /, "$1UNALIVE")
      .replace("alive_node_count    : 3", "alive_node_count    : 2");
  };
  const nodes = [{ address: "pg-rep2:34802", alive: true }];
  const earlier = { primary: "pg-meta1", level: "steady", nodes };
  const record = await recordOn(world, { earlier, recovers: true });
  expect(record).toMatchObject({ nodes: [{}, { address: "pg-rep2:34802", alive: true }, {}] });
  expect(looks).toBe(2);
});

test("after a repointing by half the metas have the level of a start: what was recorded before them counts", async () => {
  const earlier = { primary: "pg-meta1", level: "lively" };
  expect(await recordOn(blindCluster(SOURCE), { earlier, fenced: true })).toMatchObject({ level: "lively" });
  expect(await recordOn(blindCluster(SOURCE), { earlier, fenced: false })).toMatchObject({ level: "blind" });
});

test("a meta that ran on the side that is copied over, and was stopped since: refused until that is brought along", async () => {
  const world = blindCluster(SOURCE);
  const meta = { host: "pg-meta1", consumer: "pegasus", since: "move-1" };
  await recordUnexpectedStart(world, meta, `${TARGET}/chroot`);
  await expect(recordOn(world)).rejects.toThrow(Refusal);
  // Once the cluster works again, that start does not matter any more.
  const released = { over: { ...RECORD.args.over, since: undefined } };
  expect(await recordOn(world, released)).toMatchObject({ primary: "pg-meta1" });
  await settleUnexpectedStarts(world, meta, () => true);
  expect(await recordOn(world)).toMatchObject({ primary: "pg-meta1" });
});

test("a meta that runs on the side that is copied over: refused, with its name and what keeps what it wrote", async () => {
  const refused = recordOn(blindCluster(`${TARGET}/chroot`));
  await expect(refused).rejects.toThrow(Refusal);
  await expect(refused).rejects.toThrow(/pg-meta1.*active as it was before/s);
});

test.each(["pg.stop", "pg.blind"])(
  "one that was started there after the cluster was recorded: %s refuses, so that nothing is copied over it",
  async (kind) => {
    const world = blindCluster(TARGET);
    const args = { ...RECORD.args, port: 34601, stop: "stop it" };
    const applied = pegasus.handlers[kind]!.apply(contextOf({ ...RECORD, kind, args }, world));
    await expect(applied).rejects.toThrow(Refusal);
    const texts = world.host("pg-meta1").scripts.map(({ text }) => text);
    expect(texts.join("\n")).not.toMatch(/stop it|set_meta_level/);
  },
);

test("a meta that was never edited runs on the side that is copied over, which its file names in its own way: refused", async () => {
  const names = "zk-old1:2181,zk-old2:2181";
  const over = {
    ...RECORD.args.over,
    servers: SOURCE,
    left: TARGET,
    restore: true,
  };
  const world = blindCluster(names);
  const { answer } = world.host("pg-meta1");
  world.host("pg-meta1").answer = (text, args, stdin) =>
    text.includes("getent") ? "10.0.0.1 zk-old1\n" : (answer?.(text, args, stdin) ?? "");
  await expect(recordOn(world, { over })).rejects.toThrow(Refusal);
});
