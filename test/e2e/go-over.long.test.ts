/**
 * Strategy `live` with ClickHouse 18.16, which switches to the other ensemble without a restart, and is restarted later.
 * Whatever happens in between, the same command continues, you can also go the other way, and no row is lost.
 * Each test goes on where the one before has ended.
 */
import type { MigrationArgs } from "../../core/migration/args";
import { METRIKA_XML, untilWritable } from "../lab/clickhouse";
import type { Arguments } from "../lab/arguments";
import { modeOf, untilQuorum } from "../lab/old-zookeeper";
import { diesAt, withoutFirewall } from "./direct/faults";
import { after } from "./direct/places";
import { expectRowsOf, insertRow } from "./direct/rows";
import { Scene } from "./direct/scene";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.open("clickhouse", { clickhouseVersion: "18.16" });
});
afterAll(() => scene?.close());
beforeEach(() => untilWritable(scene.lab.clickhouse));

function args(change: (args: Arguments) => void = () => undefined): MigrationArgs {
  return scene.args((args) => {
    args.consumers = args["lab consumers"] as Arguments["consumers"];
    args["strategy"] = "live";
    change(args);
  });
}

let rows = 0;
const insert = () => insertRow(scene.lab.clickhouse, "over", ++rows);

/** Expects every row on both replicas, and no redirect left on their hosts. */
async function expectRows(): Promise<void> {
  await expectRowsOf(scene.lab.clickhouse, "over", rows);
  for (const { name } of scene.lab.clickhouse) expect(await scene.on(name, "nft list ruleset")).toBe("");
}

test("it writes on the new servers before it is restarted, there and back by destroy", async () => {
  const startOf = () => scene.on("ck1", "stat -c %Y /proc/$(cat /run/clickhouse-server.pid)");
  const before = await startOf();
  const moved = await scene.up(args(), diesAt(after("ck.edit")));
  expect(moved.failed).toContain("dies here");
  expect(await startOf()).toBe(before);
  await insert();

  expect(await scene.up(args())).toMatchObject({ failed: "" });
  expect(await startOf()).not.toBe(before);
  await expectRows();
  const back = await scene.destroy(args());
  expect(back).toMatchObject({ failed: "", said: expect.stringMatching(/without a restart/) });
  expect(back.said).toMatch(/follow zk-new\d live until nothing is missing/);
  await expectRows();
});

test("the rollback before it is repointed brings along what it wrote", async () => {
  expect((await scene.forward(args())).failed).toBe("");
  await insert();
  expect(await scene.up(args((args) => (args["active"] = "source")))).toMatchObject({ failed: "" });
  await expectRows();
  expect(await scene.on("ck1", `cat ${METRIKA_XML}`)).not.toContain(scene.newEnsemble[0]?.address ?? "none");
});

test("somebody removes all rules of a firewall before it is repointed: all replicas are restarted", async () => {
  expect((await scene.forward(args())).failed).toBe("");
  await insert();
  // If it is cut off while it fetches the first part of a table, ClickHouse itself refuses to start.
  await expectRowsOf(scene.lab.clickhouse, "over", rows);
  await scene.on("ck2", "nft flush ruleset; /usr/local/bin/clickhouse-service restart");
  await insert();
  expect(await scene.up(args())).toMatchObject({ failed: "" });
  await untilQuorum(scene.newEnsemble);
  await expectRows();
});

test("by default, the rollback moves by snapshot if an old host has no firewall, and says so", async () => {
  const byDefault = args((args) => delete args["strategy"]);
  expect(await scene.up(byDefault)).toMatchObject({ failed: "" });
  await insert();
  const back = await withoutFirewall(scene.lab.host("zk-old2"), () =>
    scene.up({ ...byDefault, active: "source" }),
  );
  expect(back.failed).toBe("");
  expect(back.said).toContain("cannot follow the old one live: moving by snapshot instead");
  await expectRows();
});

test("a new server goes down when the operator dies after it went over: nothing is undone", async () => {
  const died = await scene.forward(args(), diesAt(after("ck.goOver")));
  expect(died.failed).toContain("dies here");
  await insert();
  await scene.lab.host("zk-new2").kill();
  const { said, failed } = await scene.up(args());
  expect(said).not.toMatch(/starting over|undoing/);
  await scene.lab.host("zk-new2").start();
  if (failed !== "") expect(await scene.up(args())).toMatchObject({ failed: "" });
  await expectRows();
  expect(await Promise.all(scene.lab.oldEnsemble.map(modeOf))).not.toContain("leader");
});

test("a rollback by snapshot is killed after its test write: the second proof passes too", async () => {
  const back = { ...args(), strategy: "snapshot", active: "source" } as const;
  expect((await scene.up(back, diesAt(after("zk.prove")))).failed).toContain("dies here");
  expect(await scene.up(back)).toMatchObject({ failed: "", said: expect.stringContaining("verify: znodes") });
  await expectRows();
});
