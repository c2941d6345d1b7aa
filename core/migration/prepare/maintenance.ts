/**
 * Plans the work that remains after a move. This work starts once every consumer is repointed, so no writer waits for
 * it. Maintenance runs are never resumed: what is due is derived from the hosts each time.
 */
import { ifReachable } from "../../engine/errors";
import { BEST_EFFORT, buildStages, tolerateBrokenMinority, type Plan, type Step } from "../../engine/step";
import { hasContainerSupport, listServerNames, type Server } from "../../zookeeper/server/ensemble";
import { forwardsElsewhere, readForwardingState } from "../../zookeeper/server/forwarding-rules";
import {
  forwardStep,
  keepForwardingStep,
  removeForwardingStep,
} from "../../zookeeper/steps/forwarding/steps";
import { listServersWithExpiryMode } from "../../zookeeper/server/expiry";
import { findReachable } from "../../host/reachable";
import type { MigrationContext } from "../state/context";
import { isForwarding } from "../preflight/forwarding";
import { resumeExpiry, resumeExpiryStep } from "../../zookeeper/steps/service/resume-expiry";

/** @returns undefined if there is nothing to do, or not yet */
export async function planMaintenance(context: MigrationContext): Promise<Plan | undefined> {
  const { runtime, args, history } = context;
  const { active, isSettledOn, awaitsRepointing } = history;
  if (!isSettledOn(active) || args.consumers.some(({ name }) => awaitsRepointing(name))) return undefined;
  const [forwarding, restart] = await Promise.all([
    planForwardingRepair(context),
    planExpiryRestarts(context),
  ]);
  const quorum = isForwarding(history)
    ? tolerateBrokenMinority(runtime.ensemble("source").servers.length)
    : BEST_EFFORT;
  const stages = [
    ...buildStages("clean up", ...forwarding).map((stage) => ({ ...stage, quorum })),
    ...buildStages("clean up", restart),
  ];
  return stages.length > 0
    ? { title: "maintenance after the move", operation: { kind: "maintenance" }, stages }
    : undefined;
}

/**
 * Plans the steps that add missing port forwarding, redirect it from a replaced member, and remove leftover forwarding. The old hosts should forward until
 * the migration is finalized, and the new hosts only during a rollback.
 */
async function planForwardingRepair({ runtime, history }: MigrationContext): Promise<Step[][]> {
  if (history.finalized || !history.runs.some(({ plan }) => plan.route?.forwards)) return [];
  const move = { from: runtime.ensemble("source"), to: runtime.ensemble("target") };
  const wanted: readonly Server[] = isForwarding(history) ? move.from.servers : [];
  const servers = [...move.from.servers, ...move.to.servers];
  const states = await Promise.all(servers.map(({ endpoint }) => ifReachable(readForwardingState(endpoint))));
  const wrong = servers.filter(
    (server, index) => states[index] && states[index] !== (wanted.includes(server) ? "kept" : "none"),
  );
  const members = move.to.servers.map(({ address }) => address);
  const isStale = await Promise.all(
    wanted.map(({ endpoint }) => ifReachable(forwardsElsewhere(endpoint, members))),
  );
  const stale = wanted.filter((_, index) => isStale[index]);
  const missing = wanted.filter((server) => wrong.includes(server) || stale.includes(server));
  const unwanted = wrong.filter((server) => !wanted.includes(server));
  return [
    [...unwanted, ...stale].map(removeForwardingStep),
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
