/** Plans what one consumer's own resource does: repoint it and release its writers. */
import type { ObservedConsumer } from "../../consumers/driver";
import { Refusal } from "../../engine/errors";
import type { ActiveSide, Repointing } from "../../engine/operation";
import { sayOperation } from "../../engine/operation";
import type { Plan } from "../../engine/step";
import type { World } from "../../transports/contract";
import { fingerprintOf } from "../decide/corrected";
import type { MigrationDesired } from "../desired";
import type { History } from "../decide/history";
import { repointStages } from "../plan/consumer-stages";
import { strategyOf } from "../strategies/kinds";
import { withVerify } from "../plan/verify";
import type { Consumer } from "../../consumers/drivers";
import { observeConsumer } from "./consumers";

export interface Wanted {
  readonly consumer: Consumer;
  readonly migration: MigrationDesired;
  readonly to: ActiveSide;
}

export async function planRepoint(
  world: World,
  { consumer, migration, to }: Wanted,
  history: History,
): Promise<{ plan: Plan; observed: ObservedConsumer }> {
  const operation: Repointing = { kind: "repoint", consumer: consumer.name, to };
  const observed = await observeConsumer({ world, desired: migration, history }, consumer, operation);
  const complaints = observed.complain({ healthMatters: false, carries: strategyOf(migration).carries });
  if (complaints.length > 0) throw new Refusal(complaints);
  const plan: Plan = {
    title: sayOperation(operation),
    operation,
    choices: fingerprintOf(migration, operation),
    stages: withVerify(repointStages(migration, observed, to), migration, consumer.name),
  };
  return { plan, observed };
}
