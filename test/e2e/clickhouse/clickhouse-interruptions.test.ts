/**
 * With forwarding, ClickHouse must keep serving if the operator's process dies during its repointing, and a later `up`
 * must finish. So it must after one of its hosts has lost power. Each test continues from the state that the previous
 * test left.
 */
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationArgs } from "../../../core/migration/state/args";
import type { Arguments } from "../../lab/arguments";
import { queryConnectedZooKeeper } from "../../lab/clickhouse";
import { Load, NEVER_PAUSED } from "../../lab/load/process";
import {
  expectSuccessOrActionableError,
  runWithConcurrentFault,
  withCommandTimeout,
  simulateCrashAtPoint,
} from "../direct/faults";
import {
  expectClickHouseReplicates,
  expectWriterRowsOnAllReplicas,
  insertClickHouseRow,
} from "../direct/rows";
import { afterStep } from "../direct/run-points";
import { Scene } from "../direct/scene";

let scene: Scene;
let load: Load | undefined;

beforeAll(async () => {
  // This version denies `cons` by default.
  scene = await Scene.open("clickhouse", { sourceVersion: "3.6.4" });
  load = await Load.start(mkdtempSync(join(tmpdir(), "interruptions-")), {
    ...NEVER_PAUSED,
    inserts: 3,
    selects: 3,
  });
});

afterAll(async () => {
  await load?.end();
  await scene?.close();
});

function buildArgs(active: ActiveSide): MigrationArgs {
  return scene.buildArgs((input) => {
    input.consumers = input["lab consumers"] as Arguments["consumers"];
    input["active"] = active;
  });
}

test("its old sessions end at the cutover, and the replicas reconnect through the old addresses", async () => {
  const { failed, output } = await scene.migrate(buildArgs("target"));
  expect(failed).toBe("");
  expect(output).not.toMatch(/did not report|left to expire/);
  expect(Number(/(\d+) sessions ended/.exec(output)?.[1])).toBeGreaterThanOrEqual(
    scene.lab.clickhouse.length,
  );
  await expectClickHouseReplicates(scene.lab.clickhouse);
});

test.each(["ck.edit", "ck.reconnect", "ck.canary"])(
  "it keeps serving after the operator has died in %s",
  async (kind) => {
    const crash = simulateCrashAtPoint(afterStep(kind, { phase: "repoint" }));
    expect((await scene.up(buildArgs("target"), crash)).failed).toContain("dies here");
    await load!.waitForWrites();
    await expectClickHouseReplicates(scene.lab.clickhouse);
  },
);

test("a later up finishes, and no statement has failed", async () => {
  const { inventory, clickhouse } = scene.lab;
  expect(await scene.up(buildArgs("target"))).toMatchObject({ failed: "" });
  for (const host of clickhouse)
    expect(inventory.new.split(",")).toContain(await queryConnectedZooKeeper(host));
  await load!.waitForWrites();
  expect(load!.getStatementStats().failures).toEqual([]);
  expect((await load!.verify(inventory, inventory.new)).missing).toEqual([]);
});

test("if a replica loses power during the rollback's repointing, the same command finishes once it is back", async () => {
  await load!.end();
  load = undefined;
  await insertClickHouseRow(scene.lab.clickhouse, "faults", 1);
  const host = scene.lab.host("ck1");
  const result = await runWithConcurrentFault(
    (onStep) => scene.up(buildArgs("source"), onStep),
    afterStep("ck.edit"),
    () => host.kill(),
  );
  await host.start();
  expectSuccessOrActionableError(result, host.name);

  expect(await withCommandTimeout(scene.up(buildArgs("source")))).toMatchObject({ failed: "" });
  await expectWriterRowsOnAllReplicas(scene.lab.clickhouse, "faults", 1);
  await expectClickHouseReplicates(scene.lab.clickhouse);
});
