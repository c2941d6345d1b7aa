/**
 * Tests ClickHouse 18.16, which cannot reload its configuration and has to be restarted. Each test continues from the
 * state that the previous test left.
 */
import type { MigrationArgs } from "../../../core/migration/state/args";
import type { Arguments } from "../../lab/arguments";
import { waitForWritableTables } from "../../lab/clickhouse";
import { simulateCrashAtPoint, withFailingFirewallTools } from "../direct/faults";
import { expectWriterRowsOnAllReplicas, insertClickHouseRow } from "../direct/rows";
import { afterStep } from "../direct/run-points";
import { Scene } from "../direct/scene";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.open("clickhouse", { clickhouseVersion: "18.16" });
});
afterAll(() => scene?.close());
beforeEach(() => waitForWritableTables(scene.lab.clickhouse));

function buildArgs(change: (input: Arguments) => void = () => undefined): MigrationArgs {
  return scene.buildArgs((input) => {
    input.consumers = input["lab consumers"] as Arguments["consumers"];
    change(input);
  });
}

let rows = 0;
const insertNextRow = () => insertClickHouseRow(scene.lab.clickhouse, "over", ++rows);

const expectAllInsertedRows = () => expectWriterRowsOnAllReplicas(scene.lab.clickhouse, "over", rows);

test("a run that dies before the restart is resumed", async () => {
  const readClickHouseStartTime = () =>
    scene.runOnHost("ck1", "stat -c %Y /proc/$(cat /run/clickhouse-server.pid)");
  const before = await readClickHouseStartTime();
  await insertNextRow();
  const moved = await scene.up(buildArgs(), simulateCrashAtPoint(afterStep("ck.edit")));
  expect(moved.failed).toContain("dies here");
  expect(await readClickHouseStartTime()).toBe(before);

  expect(await scene.up(buildArgs())).toMatchObject({ failed: "" });
  expect(await readClickHouseStartTime()).not.toBe(before);
  await insertNextRow();
  await expectAllInsertedRows();
});

test("by default, the rollback moves by snapshot if an old host has no firewall, and pauseMode: stopped stops ClickHouse first", async () => {
  const byDefault = buildArgs((input) =>
    Object.assign(input.consumers["clickhouse"]!, { pauseMode: "stopped" }),
  );
  const back = await withFailingFirewallTools(scene.lab.host("zk-old2"), () =>
    scene.up({ ...byDefault, active: "source" }),
  );
  expect(back.failed).toBe("");
  expect(back.output).toContain("live replication is not possible: rolling back by snapshot instead");
  expect(back.output).toMatch(/stop ClickHouse[^]*freeze the/);
  await expectAllInsertedRows();
});
