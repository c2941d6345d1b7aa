/**
 * A ClickHouse host is lost during moves with the default strategy, which is live here. Once it is back, the same command
 * succeeds, and both replicas have every row. Each test goes on where the one before has ended.
 * 25.8 reloads its configuration. 18.16 is restarted.
 */
import type { Arguments } from "../lab/arguments";
import { expectRowsOf, insertRow } from "./direct/rows";
import { Scene } from "./direct/scene";
import { CLICKHOUSE_LOSSES, moveLosing } from "./faults/clickhouse-host";

describe.each(["25.8", "18.16"] as const)("ClickHouse %s", (clickhouseVersion) => {
  let scene: Scene;
  beforeAll(async () => {
    scene = await Scene.open("clickhouse", { clickhouseVersion });
  });
  afterAll(() => scene?.close());

  let rows = 0;

  test.each(CLICKHOUSE_LOSSES)("%s %s on the way to the %s", async (name, fault, to, place) => {
    const args = scene.args((args) => {
      args.consumers = args["lab consumers"] as Arguments["consumers"];
      args["active"] = to;
    });
    await insertRow(scene.lab.clickhouse, "faults", ++rows);
    expect(await moveLosing(scene, args, { name, fault, place })).toMatch(/live until nothing is missing/);
    await expectRowsOf(scene.lab.clickhouse, "faults", rows);
  });
});
