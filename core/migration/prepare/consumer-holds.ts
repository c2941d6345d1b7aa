/**
 * Plans how consumers get through a restart of ZooKeeper on older data, that is, on files that lack writes which clients have
 * seen. A consumer whose state in ZooKeeper has gone back in time could damage its own data. So if its driver has a procedure
 * for this case, the consumer is:
 * 1. *held* before the restart, which keeps it from writing, and
 * 2. *rebuilt* afterwards, which brings its state in ZooKeeper up to date and releases it.
 */
import { getConsumerDriver, type Consumer } from "../../consumers/drivers";
import type { ActiveSide } from "../../engine/operation";
import { buildStages, type Stage } from "../../engine/step";
import { buildConsumerContext } from "../declared-consumers";
import { planHold } from "../plan/consumer-fence";
import { planRebuild } from "../plan/consumer-stages";
import type { MigrationContext } from "../state/context";

/** @param to the side that restarts on older data */
export function planConsumerHolds(
  context: MigrationContext,
  consumers: readonly Consumer[],
  to: ActiveSide,
): Stage[] {
  const consumerContexts = consumers.map((consumer) =>
    buildConsumerContext(context, consumer, { kind: "move", to }),
  );
  return buildStages("fence", consumerContexts.flatMap(planHold));
}

/**
 * Asks each consumer's hosts whether it is held, and plans its rebuild if so.
 *
 * @param options.presumesHeld what to assume if the hosts do not answer. By default such a consumer is skipped. A caller whose
 *   run records that no rebuild is due any more must pass true: the run then fails at that consumer, and records nothing.
 */
export async function planConsumerRebuilds(
  context: MigrationContext,
  to: ActiveSide,
  { presumesHeld = false } = {},
): Promise<Stage[]> {
  const rebuilds = context.args.consumers.map(async (consumer) => {
    const procedure = getConsumerDriver(consumer).olderData?.procedure;
    const consumerContext = buildConsumerContext(context, consumer, { kind: "move", to });
    if (!procedure) return [];
    const isHeld = (await procedure.isHeld(consumerContext)) ?? presumesHeld;
    return isHeld ? planRebuild(consumerContext) : [];
  });
  return buildStages("release", (await Promise.all(rebuilds)).flat());
}
