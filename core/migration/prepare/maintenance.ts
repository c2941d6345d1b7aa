/**
 * Plans the work that remains after a move:
 * - repairing or ending the forwarding of the old addresses (`maintain-forwarding.ts`)
 * - rebuilding the consumers that were held for a restart on older data (`consumer-holds.ts`)
 * - the restart that TTL znodes need after a live move (`ttl-restart.ts`)
 *
 * Most of it starts once every consumer is repointed, so no writer waits for it. A maintenance run is never resumed: what is due
 * is derived from the hosts each time.
 */
import type { Plan, Stage } from "../../engine/step";
import { listUnsettledConsumers, type MigrationContext } from "../state/context";
import { findForwardingSide } from "../state/forwarding";
import { planConsumerRebuilds } from "./consumer-holds";
import { isForwardingEndDue, planForwardingRemoval, planForwardingRepair } from "./maintain-forwarding";
import { planTtlRestart } from "./ttl-restart";

/** @returns undefined if there is nothing to do, or not yet */
export async function planMaintenance(context: MigrationContext): Promise<Plan | undefined> {
  const { active, isSettledOn } = context.history;
  const areConsumersRepointed = listUnsettledConsumers(context).length === 0;
  if (!isSettledOn(active)) return undefined;
  const stages = areConsumersRepointed
    ? await planAfterRepointing(context)
    : await planDuringRepointing(context);
  if (stages.length === 0) return undefined;
  return { title: "maintenance after the move", operation: { kind: "maintenance" }, stages };
}

async function planAfterRepointing(context: MigrationContext): Promise<Stage[]> {
  const endsForwarding = isForwardingEndDue(context);
  const [rebuilds, forwarding, restart] = await Promise.all([
    planConsumerRebuilds(context, context.history.active),
    endsForwarding ? planForwardingRemoval(context) : planForwardingRepair(context),
    planTtlRestart(context),
  ]);
  return [...forwarding, ...rebuilds, ...restart];
}

/** Consumers use the forwarding until they are repointed, so it is repaired at once. All other work waits for them. */
async function planDuringRepointing(context: MigrationContext): Promise<Stage[]> {
  if (!findForwardingSide(context.history)) return [];
  return planForwardingRepair(context);
}
