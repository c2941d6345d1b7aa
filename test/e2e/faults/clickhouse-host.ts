/** A ClickHouse host loses its power, or the operator cannot reach it, at every phase of a move. */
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

/** The host, its fault, where the move goes, and the place at which the fault happens. The directions take turns. */
export const CLICKHOUSE_LOSSES: [string, Fault, ActiveSide, Place][] = [
  ["ck1", "loses its power", "target", after("zk.backUpData")],
  ["ck2", "loses its power", "source", LEADER_STOPPED],
  ["ck2", "loses its power", "target", after("ck.edit")],
  ["ck1", "loses its power", "source", after("ck.edit")],
  ["ck2", "is cut off from the operator", "target", LEADER_STOPPED],
  ["ck1", "is cut off from the operator", "source", after("ck.edit")],
];

/**
 * The move succeeds, or fails with a message that names the host. Once the host is back, the same command succeeds.
 * @returns what both runs said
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
