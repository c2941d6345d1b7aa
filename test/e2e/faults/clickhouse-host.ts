/** Faults in which a ClickHouse host loses power or becomes unreachable for the operator, in each phase of a move. */
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationArgs } from "../../../core/migration/state/args";
import type { Arguments } from "../../lab/arguments";
import {
  cutOffFromOperator,
  expectSuccessOrActionableError,
  runWithConcurrentFault,
  reconnectToOperator,
  withCommandTimeout,
} from "../direct/faults";
import { afterStep, FROZEN, type RunPoint } from "../direct/run-points";
import {
  expectClickHouseReplicates,
  expectWriterRowsOnAllReplicas,
  insertClickHouseRow,
} from "../direct/rows";
import { Scene } from "../direct/scene";

const FAULTS = {
  "loses its power": {
    begin: (scene: Scene, name: string) => scene.lab.host(name).kill(),
    end: (scene: Scene, name: string) => scene.lab.host(name).start(),
  },
  "is cut off from the operator": { begin: cutOffFromOperator, end: reconnectToOperator },
};
type Fault = keyof typeof FAULTS;

/**
 * Each case is a host, its fault, the destination, and the point at which the fault is injected. Directions alternate.
 */
export const CLICKHOUSE_HOST_FAULTS: [string, Fault, ActiveSide, RunPoint][] = [
  ["ck1", "loses its power", "target", afterStep("zk.backUpData")],
  ["ck2", "loses its power", "source", FROZEN],
  ["ck2", "loses its power", "target", afterStep("ck.edit")],
  ["ck1", "loses its power", "source", afterStep("ck.edit")],
  ["ck2", "is cut off from the operator", "target", FROZEN],
  ["ck1", "is cut off from the operator", "source", afterStep("ck.edit")],
];

/** Registers a live move for each fault. Each continues from the previous one, and both replicas must keep every row. */
export function registerLiveClickHouseFaultTests(clickhouseVersion: "25.8" | "18.16"): void {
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
}

/**
 * Runs a move during which a ClickHouse host is lost. The move must succeed or fail with a message that names the host,
 * and must succeed when repeated after the host is back.
 * @returns the output of both runs
 */
export async function moveWithLostClickHouseHost(
  scene: Scene,
  args: MigrationArgs,
  { name, fault, point }: { readonly name: string; readonly fault: Fault; readonly point: RunPoint },
): Promise<string> {
  const { begin, end } = FAULTS[fault];
  const result = await runWithConcurrentFault(
    (onStep) => scene.up(args, onStep),
    point,
    () => begin(scene, name),
  );
  await end(scene, name);
  expectSuccessOrActionableError(result, name);
  // Without forwarding, ClickHouse fails to boot while its ensemble is fenced, so the repeated move must start it.
  const again = await withCommandTimeout(scene.up(args));
  expect(again).toMatchObject({ failed: "" });
  await expectClickHouseReplicates(scene.lab.clickhouse);
  return `${result.output}\n${again.output}`;
}
