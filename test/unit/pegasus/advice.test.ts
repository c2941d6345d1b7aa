/** Why two errors of Pegasus do not advise the other side. The planner is real, and the hosts are fakes. */
import { fake, migration, moved, NEW, runs } from "../run/fake-migration";
import { stepsOf } from "../../../core/engine/step";
import { recordUnexpectedStart } from "../../../core/journal/unexpected-starts";
import { isUnused } from "../../../core/run/migration/decide/unused";
import { planBack } from "../../../core/run/migration/plan/way-back";
import { proveCopy } from "../../../core/zookeeper/tree/prove-copy";
import { FakeHost } from "../world";
import { hosts } from "../zookeeper/samples";

const PEGASUS = {
  kind: "pegasus",
  name: "pegasus",
  metas: hosts(["m1"], "10.0.0.51"),
  configPath: "/config.ini",
  clusterRoot: "/p",
  start: "start-meta",
  stop: "stop-meta",
  shell: "shell",
};
const TARGET = "10.0.0.21:2181,10.0.0.22:2181,10.0.0.23:2181";

beforeEach(() => {
  const meta = new FakeHost("m1");
  meta.files.set(
    "/config.ini",
    Buffer.from(`[meta_server]\ncluster_root = /p\n[zookeeper]\nhosts_list = ${TARGET}\n`),
  );
  fake.world.hosts.set("m1", meta);
  runs(NEW, "serving");
});

test("once a meta has run on the target, acceptLost and active: source copy over the source's tables", async () => {
  const consumers = [{ ...PEGASUS, method: "copy", acceptLost: true }];
  const desired = migration({ consumers, strategy: { kind: "tree", roots: ["/p"] }, active: "source" });
  const context = { world: fake.world, desired, history: moved(desired) };
  const since = context.history.fencedBy("pegasus");
  await recordUnexpectedStart(fake.world, { host: "m1", consumer: "pegasus", since }, TARGET);

  expect(await isUnused(context)).toBe(false);
  const plan = await planBack(context);
  expect(proveCopy.argsIn(plan)?.origin.servers).toEqual(NEW);
  expect(stepsOf(plan).map(({ kind }) => kind)).not.toContain("pg.notThere");
});
