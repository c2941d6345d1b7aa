/**
 * The steps that the current arguments can lead to, whatever is found on the hosts. A step from a journal gets its
 * commands from them (`decide/corrected.ts`), and is compared with them before it runs (`decide/trust.ts`). Pure.
 */
import type { Operation } from "../../engine/operation";
import { formatOperation } from "../../engine/operation";
import type { Step } from "../../engine/step";
import { stepsOf } from "../../engine/step";
import type { MigrationArgs } from "../args";
import { hostMapsOf } from "../args";
import { planOperationOffline } from "./offline";

/**
 * Between them, these have the steps of every move of a whole ensemble. A run may have been planned with either: `auto`
 * chooses, and the user may change the strategy before a failed run is undone.
 */
const OTHER_CHOICES: readonly Partial<MigrationArgs>[] = [
  { strategy: "live", fence: "stopSource", acceptForeignClients: true },
  { strategy: "snapshot", fence: "consumersOnly" },
];

/** By operation. The journal is read while writes are paused, so each is planned only once. */
const planned = new WeakMap<MigrationArgs, Map<string, readonly Step[]>>();

/**
 * The steps for the arguments as they are come first. Those of a move include its repointings, which name the files and
 * servers that a consumer's fence may look at.
 */
export function possibleSteps(desired: MigrationArgs, operation: Operation): readonly Step[] {
  const known = planned.get(desired) ?? new Map<string, readonly Step[]>();
  const steps = known.get(formatOperation(operation)) ?? planEach(desired, operation);
  planned.set(desired, known.set(formatOperation(operation), steps));
  return steps;
}

function planEach(desired: MigrationArgs, operation: Operation): Step[] {
  const repointings = desired.consumers.flatMap(({ name }): Operation[] =>
    operation.kind === "move" ? [{ kind: "repoint", consumer: name, to: operation.to }] : [],
  );
  return [operation, ...repointings].flatMap((one) =>
    [{}, ...OTHER_CHOICES].flatMap((choice) => stepsOf(planOperationOffline({ ...desired, ...choice }, one))),
  );
}

/** Those on that host, or on another host of its ensemble or consumer. Facts decide which of these gets a step. */
export function stepsBeside(desired: MigrationArgs, steps: readonly Step[], host: string): Step[] {
  const groups = hostMapsOf(desired).map((hosts) => Object.keys(hosts));
  const peers = new Set([host, ...groups.filter((names) => names.includes(host)).flat()]);
  return steps.filter((step) => peers.has(step.host));
}
