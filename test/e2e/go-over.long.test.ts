/**
 * Tests live moves of ClickHouse 18.16, which cannot reload its configuration and stays read-only until it is
 * restarted. After any interruption, the move can be resumed or reversed without losing a row. Each test continues from
 * the state that the previous test left.
 */
import type { MigrationArgs } from "../../core/migration/state/args";
import { METRIKA_XML, untilWritable } from "../lab/clickhouse";
import type { Arguments } from "../lab/arguments";
import { modeOf } from "../lab/old-zookeeper";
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

function args(change: (input: Arguments) => void = () => undefined): MigrationArgs {
  return scene.args((input) => {
    input.consumers = input["lab consumers"] as Arguments["consumers"];
    input["strategy"] = "live";
    change(input);
  });
}

let rows = 0;
const insert = () => insertRow(scene.lab.clickhouse, "over", ++rows);

const expectRows = () => expectRowsOf(scene.lab.clickhouse, "over", rows);

test("a run that dies before the restart is resumed, and destroy rolls back live", async () => {
  const startOf = () => scene.on("ck1", "stat -c %Y /proc/$(cat /run/clickhouse-server.pid)");
  const before = await startOf();
  await insert();
  const moved = await scene.up(args(), diesAt(after("ck.edit")));
  expect(moved.failed).toContain("dies here");
  expect(await startOf()).toBe(before);

  expect(await scene.up(args())).toMatchObject({ failed: "" });
  expect(await startOf()).not.toBe(before);
  await insert();
  await expectRows();
  const back = await scene.destroy(args());
  expect(back).toMatchObject({ failed: "" });
  expect(back.said).toMatch(/replicate from zk-new\d until caught up/);
  await expectRows();
});

test("a rollback before the repointing makes the replicas writable on the source again", async () => {
  expect((await scene.forward(args())).failed).toBe("");
  expect(await scene.up(args((input) => (input["active"] = "source")))).toMatchObject({ failed: "" });
  await untilWritable(scene.lab.clickhouse);
  await insert();
  await expectRows();
  expect(await scene.on("ck1", `cat ${METRIKA_XML}`)).not.toContain(scene.newEnsemble[0]?.address ?? "none");
});

test("by default, the rollback moves by snapshot if an old host has no firewall, and says so", async () => {
  const byDefault = args((input) => delete input["strategy"]);
  expect(await scene.up(byDefault)).toMatchObject({ failed: "" });
  await insert();
  const back = await withoutFirewall(scene.lab.host("zk-old2"), () =>
    scene.up({ ...byDefault, active: "source" }),
  );
  expect(back.failed).toBe("");
  expect(back.said).toContain("live replication is not possible: rolling back by snapshot instead");
  await expectRows();
});

test("nothing is undone if a target server goes down after the operator crashed during the repointing", async () => {
  const died = await scene.up(args(), diesAt(after("ck.edit")));
  expect(died.failed).toContain("dies here");
  await scene.lab.host("zk-new2").kill();
  const { said, failed } = await scene.up(args());
  expect(said).not.toMatch(/starting over|undoing/);
  await scene.lab.host("zk-new2").start();
  if (failed !== "") expect(await scene.up(args())).toMatchObject({ failed: "" });
  await insert();
  await expectRows();
  expect(await Promise.all(scene.lab.oldEnsemble.map(modeOf))).not.toContain("leader");
});

test("a rollback by snapshot that is killed after its test write passes verification again", async () => {
  const back = { ...args(), strategy: "snapshot", active: "source" } as const;
  expect((await scene.up(back, diesAt(after("zk.verifyTree")))).failed).toContain("dies here");
  expect(await scene.up(back)).toMatchObject({ failed: "", said: expect.stringContaining("verify: znodes") });
  await expectRows();
});
