/**
 * Tests live moves of ClickHouse 18.16, which cannot reload its configuration and has to be restarted. After any
 * interruption, the move can be resumed or reversed without losing a row. Each test continues from the state that the
 * previous test left.
 */
import type { MigrationArgs } from "../../../core/migration/state/args";
import { METRIKA_XML, waitForWritableTables } from "../../lab/clickhouse";
import type { Arguments } from "../../lab/arguments";
import { simulateCrashAtPoint, withFailingFirewallTools } from "../direct/faults";
import { afterStep } from "../direct/run-points";
import { expectWriterRowsOnAllReplicas, insertClickHouseRow } from "../direct/rows";
import { Scene } from "../direct/scene";
import { queryOwnServerModes } from "../harness/own-server";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.open("clickhouse", { clickhouseVersion: "18.16" });
});
afterAll(() => scene?.close());
beforeEach(() => waitForWritableTables(scene.lab.clickhouse));

function buildLiveMigrationArgs(change: (input: Arguments) => void = () => undefined): MigrationArgs {
  return scene.buildArgs((input) => {
    input.consumers = input["lab consumers"] as Arguments["consumers"];
    input["strategy"] = "live";
    change(input);
  });
}

let rows = 0;
const insertNextRow = () => insertClickHouseRow(scene.lab.clickhouse, "over", ++rows);

const expectAllInsertedRows = () => expectWriterRowsOnAllReplicas(scene.lab.clickhouse, "over", rows);

test("a run that dies before the restart is resumed, and destroy rolls back live", async () => {
  const readClickHouseStartTime = () =>
    scene.runOnHost("ck1", "stat -c %Y /proc/$(cat /run/clickhouse-server.pid)");
  const before = await readClickHouseStartTime();
  await insertNextRow();
  const moved = await scene.up(buildLiveMigrationArgs(), simulateCrashAtPoint(afterStep("ck.edit")));
  expect(moved.failed).toContain("dies here");
  expect(await readClickHouseStartTime()).toBe(before);

  expect(await scene.up(buildLiveMigrationArgs())).toMatchObject({ failed: "" });
  expect(await readClickHouseStartTime()).not.toBe(before);
  await insertNextRow();
  await expectAllInsertedRows();
  const back = await scene.destroy(buildLiveMigrationArgs());
  expect(back).toMatchObject({ failed: "" });
  expect(back.output).toMatch(/replicate from zk-new\d until caught up/);
  await expectAllInsertedRows();
});

test("a rollback before the repointing makes the replicas writable on the source again", async () => {
  // With forwarding, the replicas would stay writable throughout.
  const unforwarded = buildLiveMigrationArgs((input) => (input["forwardClientPort"] = false));
  expect((await scene.migrate(unforwarded)).failed).toBe("");
  expect(await scene.up(buildLiveMigrationArgs((input) => (input["active"] = "source")))).toMatchObject({
    failed: "",
  });
  await waitForWritableTables(scene.lab.clickhouse);
  await insertNextRow();
  await expectAllInsertedRows();
  expect(await scene.runOnHost("ck1", `cat ${METRIKA_XML}`)).not.toContain(
    scene.newEnsemble[0]?.address ?? "none",
  );
});

test("by default, the rollback moves by snapshot if an old host has no firewall, and says so", async () => {
  const byDefault = buildLiveMigrationArgs((input) => delete input["strategy"]);
  expect(await scene.up(byDefault)).toMatchObject({ failed: "" });
  await insertNextRow();
  const back = await withFailingFirewallTools(scene.lab.host("zk-old2"), () =>
    scene.up({ ...byDefault, active: "source" }),
  );
  expect(back.failed).toBe("");
  expect(back.output).toContain("live replication is not possible: rolling back by snapshot instead");
  await expectAllInsertedRows();
});

test("nothing is undone if a target server goes down after the operator crashed during the repointing", async () => {
  const died = await scene.up(buildLiveMigrationArgs(), simulateCrashAtPoint(afterStep("ck.edit")));
  expect(died.failed).toContain("dies here");
  await scene.lab.host("zk-new2").kill();
  const { output, failed } = await scene.up(buildLiveMigrationArgs());
  expect(output).not.toMatch(/starting over|undoing/);
  await scene.lab.host("zk-new2").start();
  if (failed !== "") expect(await scene.up(buildLiveMigrationArgs())).toMatchObject({ failed: "" });
  await insertNextRow();
  await expectAllInsertedRows();
  expect(await queryOwnServerModes(scene.lab, scene.lab.oldEnsemble)).not.toContain("leader");
});

test("a rollback by snapshot that is killed after its test write is undone, and then copied and verified again", async () => {
  const back = { ...buildLiveMigrationArgs(), strategy: "snapshot", active: "source" } as const;
  expect((await scene.up(back, simulateCrashAtPoint(afterStep("zk.verifyTree")))).failed).toContain(
    "dies here",
  );
  expect(await scene.up(back)).toMatchObject({
    failed: "",
    output: expect.stringMatching(/thaw or start[^]*verify: znodes/),
  });
  await expectAllInsertedRows();
});
