/**
 * Plans the edits and restarts that repoint a generic or Kafka consumer. The hosts are restarted in batches. There are
 * three plans, depending on the state in which the move has left the program (see `treatment.ts`):
 *
 * - If the program is forwarded, each host works until its restart. So it gets a *rolling change*: a small batch is edited
 *   and restarted while the other hosts serve, and then the next batch follows.
 * - If the program is cut off from ZooKeeper or stopped, no host can write until its restart. So all files are edited at
 *   once, and the batches are large.
 * - In a repair, the program already works on the destination. A rolling change corrects only its `staleHosts`.
 *
 * Pure.
 */
import { listHostNames } from "../../arguments/hosts";
import { buildStages, type Stage, type Step } from "../../engine/step";
import { findSessionsClosedOnRestart } from "../../zookeeper/steps/cutover/session-answers";
import type { RestartOptions } from "../steps/service-restart";
import type { ProgramArgs } from "./args";
import { chooseBatchSize, sortHostsForRestart, splitIntoBatches } from "./batches";
import type { RestartRisk } from "./observe";
import { chooseTreatment, mayBeRunning, type ProgramMove } from "./treatment";

/** Creates the steps for the consumer that is being planned. */
export interface StepFactories {
  edit(host: string): Step;
  checkStillHealthy(host: string): Step;
  /** @returns the steps of each stage */
  restart(hosts: readonly string[], options: RestartOptions): Step[][];
}

export function planRepoint(move: ProgramMove, steps: StepFactories): Stage[] {
  if (move.staleHosts) return planRepair(move, move.staleHosts, steps);
  if (chooseTreatment(move) === "forwarded") return planChangeWhileForwarded(move, steps);
  return planChangeDuringOutage(move, steps);
}

/** A repair does not wait for the other hosts, because their own stale files may be what makes them unhealthy. */
function planRepair(move: ProgramMove, staleHosts: readonly string[], steps: StepFactories): Stage[] {
  const hosts = sortHostsForRestart(move.consumer).filter((host) => staleHosts.includes(host));
  return planRollingChange(move, { hosts, oldSessions: [], awaitsPeers: false }, steps);
}

/** Checks that every host still works through the old addresses, and then makes a rolling change. */
function planChangeWhileForwarded(move: ProgramMove, steps: StepFactories): Stage[] {
  const { consumer } = move;
  const change: RollingChange = {
    hosts: sortHostsForRestart(consumer),
    oldSessions: listSessionsToClose(move),
    awaitsPeers: hasSeveralBatches(consumer),
  };
  // Paused writers resume after the phase `release`. Only the health checks belong to that phase, so that the writers
  // need not wait for the restarts.
  const healthChecks = listHostNames(consumer.hosts).map((host) => steps.checkStillHealthy(host));
  return [...buildStages("release", healthChecks), ...planRollingChange(move, change, steps)];
}

/**
 * Lists the consumers' ZooKeeper sessions that a finished live move has carried over to the destination. If a process
 * exits without closing such a session, ZooKeeper 3.4 keeps the session and its locks for minutes. So each restart step
 * closes the sessions of the process that it replaces.
 */
function listSessionsToClose({ past }: ProgramMove): RestartOptions["oldSessions"] {
  if (past?.precedingMove.kind !== "forwarded") return [];
  return findSessionsClosedOnRestart(past.findLastResult);
}

function planChangeDuringOutage(move: ProgramMove, steps: StepFactories): Stage[] {
  const hosts = sortHostsForRestart(move.consumer);
  const isRunning = mayBeRunning(move);
  // A running program may still answer reads, so some hosts stay up. A stopped program is started everywhere at once.
  const batchSize = isRunning ? chooseBatchSize(move.consumer, { isRolling: false }) : hosts.length;
  const batches = listBatches(move, hosts, batchSize);
  const restarts = batches.flatMap((batch) => steps.restart(batch, { mayReload: isRunning }));
  const edits = hosts.map((host) => steps.edit(host));
  return buildStages("repoint", edits, ...restarts);
}

interface RollingChange {
  /** The hosts to repoint, in order. */
  readonly hosts: readonly string[];
  /** The ZooKeeper sessions that the restarts close. */
  readonly oldSessions: RestartOptions["oldSessions"];
  /** Whether a working host is restarted only if all other hosts are healthy. */
  readonly awaitsPeers: boolean;
}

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
    // An active host can hand over its role only if some other host is not restarted along with it.
    stepsDown: hasSeveralBatches(consumer) && consumer.stepDown !== undefined,
  };
  const batchSize = chooseBatchSize(consumer, { isRolling: true });
  return listBatches(move, hosts, batchSize).flatMap((batch) => {
    const edits = batch.map((host) => steps.edit(host));
    return buildStages("repoint", edits, ...steps.restart(batch, options));
  });
}

/** Whether a rolling change of all the consumer's hosts takes more than one batch. */
function hasSeveralBatches(consumer: ProgramArgs): boolean {
  return chooseBatchSize(consumer, { isRolling: true }) < listHostNames(consumer.hosts).length;
}

/**
 * Stranded hosts serve nothing, so they form the first batch, however many they are. If they were restarted one at a
 * time, the health check of the first host might wait for a cluster that needs the second host.
 */
function listBatches(move: ProgramMove, hosts: readonly string[], batchSize: number): string[][] {
  const strandedHosts = hosts.filter((host) => isStranded(move, host));
  const otherHosts = hosts.filter((host) => !strandedHosts.includes(host));
  const batches = [strandedHosts, ...splitIntoBatches(otherHosts, batchSize, move.facts?.active)];
  return batches.filter((batch) => batch.length > 0);
}

/** Whether a host was down during the last repointing, and has come back with files that lead to no ZooKeeper. */
function isStranded({ staleHosts, past, facts }: ProgramMove, host: string): boolean {
  const wasDown = past?.deferredHosts.includes(host) ?? false;
  // A host that was down need not have stale files. If it has missed both a move and its rollback, they are right again.
  const hasStaleFiles = staleHosts?.includes(host) ?? false;
  const isDisconnected = facts?.disconnected?.includes(host) ?? false;
  return wasDown && hasStaleFiles && isDisconnected;
}

/**
 * For the checks and the preview: selects the observed risks, such as an outage, of those hosts that {@link planRepoint}
 * restarts in a rolling change.
 */
export function listRollingRestartRisks(move: ProgramMove): readonly RestartRisk[] {
  const { staleHosts, facts } = move;
  const risks = facts?.restartRisks ?? [];
  if (staleHosts) return risks.filter(({ host }) => staleHosts.includes(host));
  return chooseTreatment(move) === "forwarded" ? risks : [];
}
