/**
 * Plans the work that remains after a move. Most of it starts once every consumer is repointed, so no writer waits for
 * it. Maintenance runs are never resumed: what is due is derived from the hosts each time.
 */
import { BEST_EFFORT, buildStages, tolerateBrokenMinority, type Plan, type Step } from "../../engine/step";
import { findReachable } from "../../host/reachable";
import { hasContainerSupport, listServerNames } from "../../zookeeper/server/ensemble";
import { listServersWithExpiryMode } from "../../zookeeper/server/expiry";
import {
  forwardStep,
  keepForwardingStep,
  removeForwardingStep,
} from "../../zookeeper/steps/forwarding/steps";
import { resumeExpiry, resumeExpiryStep } from "../../zookeeper/steps/service/resume-expiry";
import { findForwardingDrift, isForwarding } from "../preflight/forwarding";
import type { MigrationContext } from "../state/context";
import { planConsumerRebuilds } from "./older-data";

/** @returns undefined if there is nothing to do, or not yet */
export async function planMaintenance(context: MigrationContext): Promise<Plan | undefined> {
  const { runtime, args, history } = context;
  const { active, isSettledOn, awaitsRepointing } = history;
  // Consumers use the forwarding until they are repointed, so it is repaired at once. All other work waits for them.
  const isRepointed = !args.consumers.some(({ name }) => awaitsRepointing(name));
  if (!isSettledOn(active) || (!isRepointed && !isForwarding(history))) return undefined;
  const [rebuilds, forwarding, restart] = await Promise.all([
    isRepointed ? planConsumerRebuilds(context, active) : [],
    planForwardingRepair(context),
    isRepointed ? planExpiryRestarts(context) : [],
  ]);
  const quorum = isForwarding(history)
    ? tolerateBrokenMinority(runtime.ensemble("source").servers.length)
    : BEST_EFFORT;
  const stages = [
    ...buildStages("clean up", ...forwarding).map((stage) => ({ ...stage, quorum })),
    ...rebuilds,
    ...buildStages("clean up", restart),
  ];
  return stages.length > 0
    ? { title: "maintenance after the move", operation: { kind: "maintenance" }, stages }
    : undefined;
}

/** Plans the steps that add missing port forwarding, redirect it from a replaced member, and remove leftover forwarding. */
async function planForwardingRepair(context: MigrationContext): Promise<Step[][]> {
  const { runtime } = context;
  const { missing, unwanted } = await findForwardingDrift(context);
  const move = { from: runtime.ensemble("source"), to: runtime.ensemble("target") };
  return [
    unwanted.map(removeForwardingStep),
    missing.map((server) => forwardStep(move, server)),
    missing.map(keepForwardingStep),
  ];
}

/**
 * Restarts the servers on which expiry of container and TTL znodes was suspended during replication
 * (`server/expiry.ts`).
 */
async function planExpiryRestarts({ runtime, history }: MigrationContext): Promise<Step[]> {
  const { active, runs, findLastMoveTo } = history;
  const move = findLastMoveTo(active);
  // If the journal has no traits, the servers are asked.
  const source = findLastMoveTo("target")?.plan.sourceTraits;
  if (move?.plan.route?.strategy !== "live" || (source && !hasContainerSupport(source))) return [];
  const earlier = runs.slice(runs.indexOf(move)).findLast(({ plan }) => resumeExpiry.isIn(plan));
  const ensemble = runtime.ensemble(active);
  // Include the servers of an interrupted restart: one may be stopped, and so cannot show that its expiry is suspended.
  const interrupted =
    earlier && !earlier.outcome ? (resumeExpiry.findParams(earlier.plan)?.servers ?? []) : [];
  const [reachable, suspended] = await Promise.all([
    findReachable(ensemble.selectServers(interrupted).servers.map(({ host }) => host)),
    listServersWithExpiryMode(ensemble, "suspended"),
  ]);
  const due = ensemble.servers.filter((server) => reachable.has(server.name) || suspended.includes(server));
  return due.length > 0 ? [resumeExpiryStep(ensemble, listServerNames({ servers: due }))] : [];
}
