/**
 * Decides whether a generic or Kafka consumer keeps running through a move, and plans the edits and restarts that repoint it.
 *
 * The program's hosts must never use two ensembles at once. There are four cases:
 *
 * - Forwarded: hosts keep working through the old addresses, and are restarted in a *rolling change*.
 * - Not forwarded, and `from` is stopped: a host cannot write until it is restarted, so large batches are safe.
 * - *Fenced*, if neither holds or the program has to stop: every host is stopped before the data moves.
 * - A *repair*: the consumer already works on the destination, and a rolling change corrects only its `staleHosts`.
 *
 * Pure.
 */
import { listHostNames } from "../../arguments/hosts";
import { buildStages, type Stage, type Step } from "../../engine/step";
import { findSessionsClosedOnRestart } from "../../zookeeper/steps/cutover/keep-sessions";
import { canJoinDestinationEarly, type ConsumerMove } from "../driver";
import type { RestartOptions } from "../steps/service-restart";
import type { ProgramArgs } from "./args";
import { chooseBatchSize, sortHostsForRestart, splitIntoBatches } from "./batches";
import type { Facts, RestartRisk } from "./observe";

/** A consumer's move, with the one trait of its kind that affects the plan. */
export interface ProgramMove extends ConsumerMove<ProgramArgs, Facts> {
  /** Whether the program needs ZooKeeper to shut down. */
  readonly needsZooKeeperToStop: boolean;
}

/** Creates the steps for the consumer that is being planned. */
export interface StepFactories {
  edit(host: string): Step;
  checkStillHealthy(host: string): Step;
  /** @returns the steps of each stage */
  restart(hosts: readonly string[], options: RestartOptions): Step[][];
}

/** Whether the program keeps using ZooKeeper through the forwarded old addresses, until each host is restarted. */
export function keepsWorkingDuringMove(move: ProgramMove): boolean {
  const wasFencedEarlier = move.past?.fencedBy !== undefined;
  return move.route.forwards === true && !mustStopForMove(move) && !wasFencedEarlier;
}

/** Whether every host is stopped before the data moves. */
export function isFenced(move: ProgramMove): boolean {
  if (move.route.forwards) return !keepsWorkingDuringMove(move);
  return mustStopForMove(move) || canJoinDestinationEarly(move);
}

function mustStopForMove({ consumer, route, needsZooKeeperToStop }: ProgramMove): boolean {
  return consumer.stopDuringPause === true || (needsZooKeeperToStop && !route.forwards);
}

/** False if the move has stopped the program, which then cannot reload. */
function mayBeRunning(move: ProgramMove): boolean {
  const wasStoppedByFence = move.past?.fencedBy !== undefined && isFenced(move);
  return !mustStopForMove(move) && !wasStoppedByFence;
}

/** Lists the risks of the hosts that a rolling change would restart. */
export function listRollingRestartRisks(move: ProgramMove): readonly RestartRisk[] {
  const { restartRisks = [] } = move.facts ?? {};
  const { staleHosts } = move;
  if (staleHosts) return restartRisks.filter(({ host }) => staleHosts.includes(host));
  return keepsWorkingDuringMove(move) ? restartRisks : [];
}

export function planRepoint(move: ProgramMove, steps: StepFactories): Stage[] {
  const { consumer, staleHosts } = move;
  const hosts = sortHostsForRestart(consumer);
  if (staleHosts) {
    const hostsToRepair = hosts.filter((host) => staleHosts.includes(host));
    return planRepair(move, hostsToRepair, steps);
  }
  if (keepsWorkingDuringMove(move)) return planChangeWhileForwarded(move, hosts, steps);
  return planChangeDuringOutage(move, hosts, steps);
}

/** The hosts cannot write until they are restarted, so all files are edited at once, and the batches are large. */
function planChangeDuringOutage(move: ProgramMove, hosts: readonly string[], steps: StepFactories): Stage[] {
  const isRunning = mayBeRunning(move);
  const batchSize = isRunning ? chooseBatchSize(move.consumer, { isRolling: false }) : hosts.length;
  const restarts = listBatches(move, hosts, batchSize).flatMap((batch) =>
    steps.restart(batch, { mayReload: isRunning }),
  );
  const edits = hosts.map((host) => steps.edit(host));
  return buildStages("repoint", edits, ...restarts);
}

/** Checks that every host still works through the old addresses, and then makes a rolling change. */
function planChangeWhileForwarded(
  move: ProgramMove,
  hosts: readonly string[],
  steps: StepFactories,
): Stage[] {
  const { consumer, past } = move;
  const change: RollingChange = {
    hosts,
    oldSessions: past?.isForwarded ? findSessionsClosedOnRestart(past.findLastResult) : [],
    awaitsPeers: hasPeersOutsideBatch(consumer),
  };
  // The writers resume after the phase `release`. So once every host is healthy, they need not wait for the restarts.
  const healthChecks = listHostNames(consumer.hosts).map((host) => steps.checkStillHealthy(host));
  return [...buildStages("release", healthChecks), ...planRollingChange(move, change, steps)];
}

/** A repair does not wait for the other hosts, because their own stale files may be what makes them unhealthy. */
function planRepair(move: ProgramMove, hosts: readonly string[], steps: StepFactories): Stage[] {
  return planRollingChange(move, { hosts, oldSessions: [], awaitsPeers: false }, steps);
}

interface RollingChange extends Pick<RestartOptions, "oldSessions" | "awaitsPeers"> {
  readonly hosts: readonly string[];
}

/** Edits and restarts one batch after the other. */
function planRollingChange(
  move: ProgramMove,
  { hosts, oldSessions, awaitsPeers }: RollingChange,
  steps: StepFactories,
): Stage[] {
  const { consumer } = move;
  const options: RestartOptions = {
    mayReload: mayBeRunning(move),
    oldSessions,
    awaitsPeers,
    omittedHosts: move.deferral?.downHosts,
    stepsDown: hasPeersOutsideBatch(consumer) && consumer.stepDown !== undefined,
  };
  return listBatches(move, hosts, chooseBatchSize(consumer, { isRolling: true })).flatMap((batch) => {
    const edits = batch.map((host) => steps.edit(host));
    return buildStages("repoint", edits, ...steps.restart(batch, options));
  });
}

/** Whether a batch of a rolling change is smaller than the whole consumer. */
function hasPeersOutsideBatch(consumer: ProgramArgs): boolean {
  return chooseBatchSize(consumer, { isRolling: true }) < listHostNames(consumer.hosts).length;
}

function listBatches(move: ProgramMove, hosts: readonly string[], batchSize: number): string[][] {
  const cutOffHosts = hosts.filter((host) => hasReturnedCutOff(move, host));
  const remainingHosts = hosts.filter((host) => !cutOffHosts.includes(host));
  const batches = [cutOffHosts, ...splitIntoBatches(remainingHosts, batchSize, move.facts?.active)];
  return batches.filter((batch) => batch.length > 0);
}

/**
 * Whether a host was down during the repointing, has returned with stale files, and is connected to neither ensemble.
 * Such hosts serve nothing, so they are restarted together. If they went one at a time, the health check of the first
 * might wait for a cluster that needs the second. A host that has missed both a move and its rollback is not cut off:
 * its old files name the right ensemble again.
 */
function hasReturnedCutOff({ staleHosts, past, facts }: ProgramMove, host: string): boolean {
  const wasDown = past?.deferredHosts?.includes(host) ?? false;
  const hasStaleFiles = staleHosts?.includes(host) ?? false;
  const isDisconnected = facts?.disconnected?.includes(host) ?? false;
  return wasDown && hasStaleFiles && isDisconnected;
}
