/** Plans the rollback of a migration from whatever is left of the target. */
import type { ObservedConsumer } from "../../consumers/driver";
import { Refusal } from "../../engine/errors";
import { moveTo } from "../../engine/operation";
import type { Plan } from "../../engine/step";
import { observeEnsemble } from "../../zookeeper/observe";
import { sideOfManaged } from "../../zookeeper/side";
import { foreignClients } from "../../zookeeper/snapshot/observe";
import { observeClients, observeConsumers } from "../repoint/consumers";
import { checkBeforeRollback } from "../preflight/check-ensembles";
import { checkCommands } from "../preflight/check-commands";
import { checkForeign } from "../preflight/check-move";
import type { Context } from "../context";
import { stillFenced } from "../context";
import { sidesOf } from "../sides";
import { likeBefore } from "../strategies/choose-strategy";
import { strategyOf } from "../strategies/kinds";
import { withConsumers } from "./consumer-stages";

/** @throws Refusal with every problem */
export async function planRollback(asked: Context): Promise<{ plan: Plan; consumers: ObservedConsumer[] }> {
  const desired = likeBefore(asked.desired, asked.history.lastMoveTo("target"));
  const context = { ...asked, desired };
  const { world } = context;
  const { from, to } = sidesOf(desired, "source");
  const { carries, observeRollback } = strategyOf(desired);
  const [target, source, consumers] = await Promise.all([
    observeEnsemble(world, from),
    observeEnsemble(world, to),
    observeConsumers(context, "source"),
  ]);
  const back = await observeRollback(context, { source, target });
  const problems = [
    ...back.problems,
    ...(await checkBeforeRollback(context, { source, target })),
    ...consumers.flatMap((one) => one.check({ healthMatters: false, carries })),
    ...(await checkCommands(world, desired)),
  ];
  if (problems.length > 0) throw new Refusal(problems);
  const move = { desired, operation: moveTo("source"), origin: from, destination: back.source };
  return { plan: back.plan(withConsumers(move, consumers, stillFenced(context))), consumers };
}

/**
 * A rollback that waits was planned days ago. It would cut off clients that came since.
 * @throws Refusal for each of them, unless the user accepts it
 */
export async function refuseNewClients({
  world,
  desired,
}: Pick<Context, "world" | "desired">): Promise<void> {
  const target = sideOfManaged(desired.target);
  const [facts, clients] = await Promise.all([
    observeEnsemble(world, target),
    observeClients(world, desired, target),
  ]);
  const problems = checkForeign(desired, foreignClients(facts, clients), "target");
  if (problems.length > 0) throw new Refusal(problems);
}
