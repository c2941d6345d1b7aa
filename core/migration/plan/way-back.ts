/** Plans the way back of a migration from whatever is left of the target. */
import type { ObservedConsumer } from "../../consumers/driver";
import { Refusal } from "../../engine/errors";
import { moveTo } from "../../engine/operation";
import type { Plan } from "../../engine/step";
import { observeEnsemble } from "../../zookeeper/observe";
import { sideOfManaged } from "../../zookeeper/side";
import { foreignClients } from "../../zookeeper/snapshot/observe";
import { observeClients, observeConsumers } from "../repoint/consumers";
import { checkBeforeRollback } from "../preflight/check-ensembles";
import { complainCommands } from "../preflight/complain-commands";
import { complainForeign } from "../preflight/complain-move";
import type { Context } from "../context";
import { stillFenced } from "../context";
import { sidesOf } from "../sides";
import { likeBefore } from "../strategies/choose-strategy";
import { strategyOf } from "../strategies/kinds";
import { withConsumers } from "./consumer-stages";

/** @throws Refusal with every complaint */
export async function planBack(asked: Context): Promise<{ plan: Plan; consumers: ObservedConsumer[] }> {
  const desired = likeBefore(asked.desired, asked.history.lastMoveTo("target"));
  const context = { ...asked, desired };
  const { world } = context;
  const { from, to } = sidesOf(desired, "source");
  const { carries, observeBack } = strategyOf(desired);
  const [target, source, consumers] = await Promise.all([
    observeEnsemble(world, from),
    observeEnsemble(world, to),
    observeConsumers(context, "source"),
  ]);
  const back = await observeBack(context, { source, target });
  const complaints = [
    ...back.complaints,
    ...(await checkBeforeRollback(context, { source, target })),
    ...consumers.flatMap((one) => one.complain({ healthMatters: false, carries })),
    ...(await complainCommands(world, desired)),
  ];
  if (complaints.length > 0) throw new Refusal(complaints);
  const move = { desired, operation: moveTo("source"), origin: from, destination: back.source };
  return { plan: back.plan(withConsumers(move, consumers, stillFenced(context))), consumers };
}

/**
 * A way back that waits was planned days ago. It would cut off clients that came since.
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
  const complaints = complainForeign(desired, foreignClients(facts, clients), "target");
  if (complaints.length > 0) throw new Refusal(complaints);
}
