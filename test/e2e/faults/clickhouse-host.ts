/** Faults in which a ClickHouse host loses power or becomes unreachable for the operator, in each phase of a move. */
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { cutOffFromOperator, expectSaid, happening, reconnectToOperator, within } from "../direct/faults";
import { after, LEADER_STOPPED, type Place } from "../direct/places";
import { expectReplication } from "../direct/rows";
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
export const CLICKHOUSE_LOSSES: [string, Fault, ActiveSide, Place][] = [
  ["ck1", "loses its power", "target", after("zk.backUpData")],
  ["ck2", "loses its power", "source", LEADER_STOPPED],
  ["ck2", "loses its power", "target", after("ck.edit")],
  ["ck1", "loses its power", "source", after("ck.edit")],
  ["ck2", "is cut off from the operator", "target", LEADER_STOPPED],
  ["ck1", "is cut off from the operator", "source", after("ck.edit")],
];

/**
 * Runs a move during which a ClickHouse host is lost. The move must succeed or fail with a message that names the host,
 * and must succeed when repeated after the host is back.
 * @returns the output of both runs
 */
export async function moveLosing(
  scene: Scene,
  args: MigrationArgs,
  { name, fault, place }: { readonly name: string; readonly fault: Fault; readonly place: Place },
): Promise<string> {
  const { begin, end } = FAULTS[fault];
  const told = await happening(
    (onStep) => scene.up(args, onStep),
    place,
    () => begin(scene, name),
  );
  await end(scene, name);
  expectSaid(told, name);
  // A ClickHouse that boots while its ensemble is fenced does not come up. The move has to start it.
  const again = await within(scene.up(args));
  expect(again).toMatchObject({ failed: "" });
  await expectReplication(scene.lab.clickhouse);
  return `${told.said}\n${again.said}`;
}
