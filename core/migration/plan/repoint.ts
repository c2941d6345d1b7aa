/** Plans the work of a consumer's resource: repointing the consumer and resuming its writers. */
import type { ConsumerState } from "../../consumers/driver";
import { Refusal } from "../../engine/errors";
import type { ActiveSide, Repointing } from "../../engine/operation";
import { formatOperation } from "../../engine/operation";
import type { Plan } from "../../engine/step";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { withChoices } from "./choices";
import type { MigrationArgs } from "../state/args";
import type { History } from "../state/history";
import { repointStages } from "./consumer-stages";
import { checkRouteAfterMove, routeAfterMove } from "../state/route";
import { withVerify } from "./verify";
import type { Consumer } from "../../consumers/drivers";
import { checkConsumer, moveOf, observeConsumer } from "../state/consumers";

export interface Wanted {
  readonly consumer: Consumer;
  readonly migration: MigrationArgs;
  readonly to: ActiveSide;
}

export async function planRepoint(
  runtime: RuntimeContext,
  { consumer, migration, to }: Wanted,
  history: History,
): Promise<{ plan: Plan; observed: ConsumerState }> {
  const operation: Repointing = { kind: "repoint", consumer: consumer.name, to };
  const observed = await observeConsumer({ runtime, args: migration, history }, consumer, operation);
  const route = routeAfterMove(migration, history, to);
  const problems = [
    ...checkConsumer(moveOf(migration, observed, route), false),
    ...(history.awaitsRepointing(consumer.name) ? checkRouteAfterMove(route, history) : []),
  ];
  if (problems.length > 0) throw new Refusal(problems);
  const plan: Plan = {
    title: formatOperation(operation),
    operation,
    stages: withVerify(repointStages(migration, observed, route), migration, consumer),
  };
  return { plan: withChoices(plan, migration), observed };
}
