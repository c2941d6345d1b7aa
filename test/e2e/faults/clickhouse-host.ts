/** Faults in which a ClickHouse host loses power or becomes unreachable for the operator, in each phase of a move. */
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationArgs } from "../../../core/migration/state/args";
import {
  cutOffFromOperator,
  expectSuccessOrActionableError,
  runWithConcurrentFault,
  reconnectToOperator,
  withCommandTimeout,
} from "../direct/faults";
import { afterStep, FROZEN, type RunPoint } from "../direct/run-points";
import { expectClickHouseReplicates } from "../direct/rows";
import type { Scene } from "../direct/scene";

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
