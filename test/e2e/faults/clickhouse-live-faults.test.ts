/**
 * A ClickHouse host is lost during live moves. Once the host is back, the same command must succeed, and both replicas
 * must have every row. Version 25.8 reloads its configuration, while 18.16 is restarted. Each test continues from the
 * state that the previous test left.
 */
import type { Arguments } from "../../lab/arguments";
import { expectWriterRowsOnAllReplicas, insertClickHouseRow } from "../direct/rows";
import { Scene } from "../direct/scene";
import { CLICKHOUSE_HOST_FAULTS, moveWithLostClickHouseHost } from "./clickhouse-host";

describe.each(["25.8", "18.16"] as const)("ClickHouse %s", (clickhouseVersion) => {
  let scene: Scene;
  beforeAll(async () => {
    scene = await Scene.open("clickhouse", { clickhouseVersion });
  });
  afterAll(() => scene?.close());

  let rows = 0;

  test.each(CLICKHOUSE_HOST_FAULTS)("%s %s on the way to the %s", async (name, fault, to, point) => {
    const args = scene.buildArgs((args) => {
      args.consumers = args["lab consumers"] as Arguments["consumers"];
      args["active"] = to;
    });
    await insertClickHouseRow(scene.lab.clickhouse, "faults", ++rows);
    expect(await moveWithLostClickHouseHost(scene, args, { name, fault, point })).toMatch(
      /replicate from \S+ until caught up/,
    );
    await expectWriterRowsOnAllReplicas(scene.lab.clickhouse, "faults", rows);
  });
});
