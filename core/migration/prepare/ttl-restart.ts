/**
 * Plans the last restart that TTL znodes need after a live move.
 *
 * A live move suspends the expiry of TTL znodes on the destination, and only a restart of a server resumes it. The followers
 * were restarted during the move (`resume-expiry.ts`). That leaves one server, the leader at that time, which is restarted
 * after the consumers are repointed. The restart disconnects clients, so the consumers' health checks follow it.
 *
 * Releases up to 0.7.0 disabled the expiry of containers too, and restarted all servers at this point. A move of theirs gets
 * those restarts here, if they are still due.
 */
import { askEach, RETHROW_FAILED, selectConfirmed } from "../../engine/ask";
import type { Run } from "../../engine/journal";
import { buildStages, type Stage } from "../../engine/step";
import { findReachable } from "../../host/reachable";
import { listServerNames, type Ensemble, type Server } from "../../zookeeper/server/ensemble";
import { readZnodeExpiryMode } from "../../zookeeper/server/expiry";
import {
  resumeExpiry,
  resumeExpiryStep,
  resumeFollowerExpiry,
} from "../../zookeeper/steps/cutover/resume-expiry";
import { findTtlRestartTask } from "../declared-consumers";
import type { MigrationArgs } from "../inputs/args";
import { planHealthChecks } from "../plan/verify";
import type { MigrationContext } from "../state/context";
import { listDeferredHosts, omitHosts } from "../state/deferred-hosts";
import type { History } from "../state/history";

/** @returns no stages if no restart is due */
export async function planTtlRestart(context: MigrationContext): Promise<Stage[]> {
  const { runtime, history } = context;
  const move = history.findLastMoveTo(history.active);
  if (move?.plan.route?.strategy !== "live") return [];

  const ensemble = runtime.ensemble(history.active);
  const servers = await chooseServersToRestart(ensemble, move, context);
  if (servers.length === 0) return [];

  const restart = resumeExpiryStep(ensemble, listServerNames({ servers }));
  const healthChecks = planHealthChecks(omitDeferredConsumerHosts(context), move.plan.route);
  return [...buildStages("clean up", [restart]), ...healthChecks];
}

/** A move that suspends the expiry is recognized by the step that restarts the followers. */
function hasSuspendedExpiry(move: Run): boolean {
  return resumeFollowerExpiry.isIn(move.plan);
}

/** If a run since the move has planned this restart and has not ended, names the servers that it was to restart. */
function listServersOfInterruptedRestart({ runs }: History, move: Run): readonly string[] {
  const runsSinceMove = runs.slice(runs.indexOf(move));
  const lastRestart = runsSinceMove.findLast(({ plan }) => resumeExpiry.isIn(plan));
  if (!lastRestart || lastRestart.outcome) return [];
  return resumeExpiry.findParams(lastRestart.plan)?.servers ?? [];
}

async function chooseServersToRestart(
  ensemble: Ensemble,
  move: Run,
  { args, history }: MigrationContext,
): Promise<Server[]> {
  const interruptedNames = listServersOfInterruptedRestart(history, move);
  const interruptedHosts = ensemble.selectServers(interruptedNames).servers.map(({ host }) => host);
  const [reachableInterrupted, modes] = await Promise.all([
    findReachable(interruptedHosts),
    askEach(ensemble.servers, readZnodeExpiryMode, RETHROW_FAILED),
  ]);
  const suspended = selectConfirmed(modes, (mode) => mode === "suspended");
  const disabled = selectConfirmed(modes, (mode) => mode === "disabled");
  // Restarting several servers would disconnect clients more often than the preview has said.
  const mayRestartSuspended = hasSuspendedExpiry(move) && suspended.length === 1 && !isLeftToOperator(args);

  return ensemble.servers.filter((server) => {
    if (suspended.includes(server)) return mayRestartSuspended;
    if (disabled.includes(server)) return !isLeftToOperator(args);
    // An interrupted restart is repeated, because the server may be stopped, or the consumers may not have been checked since.
    return reachableInterrupted.has(server.name);
  });
}

/** Whether the arguments say that the operator chooses the time of the restart, as with `postponeTtlRestart`. */
function isLeftToOperator(args: MigrationArgs): boolean {
  return findTtlRestartTask(args) !== undefined;
}

/** A consumer's host that was down during its repointing is not expected to pass the health checks. */
function omitDeferredConsumerHosts({ args, history }: MigrationContext): MigrationArgs {
  const consumers = args.consumers.map((consumer) =>
    omitHosts(consumer, listDeferredHosts(history, consumer)),
  );
  return { ...args, consumers };
}
