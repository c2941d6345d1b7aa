/**
 * Plans the edits and restarts that repoint a generic or Kafka consumer. The hosts are restarted in batches. There are three
 * plans, depending on the state that the program is in. Pure.
 *
 * | plan      | state of the program                                    | what the plan does                                   |
 * | --------- | ------------------------------------------------------- | ---------------------------------------------------- |
 * | `rolling` | it works through the forwarded old addresses            | edits and restarts a small batch, while others serve |
 * | `outage`  | it is stopped or has no ZooKeeper, so no host can write | edits all files at once, and restarts large batches  |
 * | `repair`  | it works on the destination, but has some `staleHosts`  | like `rolling`, but only for those hosts             |
 */
import { listHostNames } from "../../arguments/hosts";
import { buildStages, type Stage, type Step } from "../../engine/step";
import { findSessionsClosedOnRestart } from "../../zookeeper/steps/cutover/session-answers";
import type { RestartOptions } from "../steps/service-restart";
import type { ProgramArgs } from "./args";
import { chooseBatchSize, sortHostsForRestart, splitIntoBatches } from "./batches";
import { chooseTreatment, mayBeRunning, type ProgramMove } from "./treatment";

/** Creates the steps for the consumer that is being planned. */
export interface StepFactories {
  edit(host: string): Step;
  checkStillHealthy(host: string): Step;
  /** @returns the steps of two stages: the restarts, and then the health checks */
  restart(hosts: readonly string[], options: RestartOptions): Step[][];
}

/** The names of the hosts that are restarted together. */
type Batch = readonly string[];

export function choosePlan(move: ProgramMove): "rolling" | "outage" | "repair" {
  if (move.staleHosts) return "repair";
  return chooseTreatment(move) === "forwarded" ? "rolling" : "outage";
}

export function planRepointStages(move: ProgramMove, steps: StepFactories): Stage[] {
  switch (choosePlan(move)) {
    case "rolling":
      return planRollingChange(move, steps);
    case "outage":
      return planChangeDuringOutage(move, steps);
    case "repair":
      return planRepair(move, steps);
  }
}

function planRollingChange(move: ProgramMove, steps: StepFactories): Stage[] {
  const { consumer } = move;
  const options: RestartOptions = {
    mayReload: true,
    oldSessions: listSessionsToCloseAtRestart(move),
    // If all hosts restart together, there is no other host to wait for.
    awaitsPeers: hasSeveralBatches(consumer),
    hostsDownAtPlanning: move.deferral?.downHosts,
    stepsDown: canHandOverActiveRole(consumer),
  };
  const healthChecks = listHostNames(consumer.hosts).map((host) => steps.checkStillHealthy(host));
  const batches = splitIntoRollingBatches(move, sortHostsForRestart(consumer));
  return [
    // The migration resumes paused writers right after the phase `release`. The program already works, so that phase comes first
    // here, and the writers need not wait for the restarts.
    ...buildStages("release", healthChecks),
    ...batches.flatMap((batch) => planBatch(batch, options, steps)),
  ];
}

/**
 * A live move carries the program's ZooKeeper sessions over to the destination. If a process then exits without closing its
 * session, ZooKeeper 3.4 keeps the session and its locks for minutes. So each restart closes the sessions of the old process.
 */
function listSessionsToCloseAtRestart({ past }: ProgramMove): RestartOptions["oldSessions"] {
  if (past?.precedingMove.kind !== "forwarded") return [];
  // A step of the move has recorded those sessions in its result in the journal.
  return findSessionsClosedOnRestart(past.findLastResult);
}

function planChangeDuringOutage(move: ProgramMove, steps: StepFactories): Stage[] {
  const hosts = sortHostsForRestart(move.consumer);
  const isRunning = mayBeRunning(move);
  // A running program may still answer reads, so some hosts stay up. A stopped program is started everywhere at once.
  const batchSize = isRunning ? chooseBatchSize(move.consumer, { isRolling: false }) : hosts.length;
  const batches = splitIntoBatches(hosts, batchSize, move.facts?.active);
  // Kafka's brokers may have taken writes since an interrupted repointing started them. If they all restarted again, a broker
  // that has missed those writes could become the leader. Other programs are restarted, because their `files` may have changed.
  const restartedHosts = move.needsZooKeeperToStop ? move.past?.restartedHosts : undefined;
  const restarts = batches.flatMap((batch) => steps.restart(batch, { mayReload: isRunning, restartedHosts }));
  const edits = hosts.map((host) => steps.edit(host));
  return buildStages("repoint", edits, ...restarts);
}

/**
 * A stale host is *stranded* if it was down during the last repointing, and has come back unable to connect to ZooKeeper. Stranded
 * hosts serve nothing, so they all form the first batch. If they were restarted one at a time, the health check of the first might
 * wait for a cluster that needs the second.
 */
function planRepair(move: ProgramMove, steps: StepFactories): Stage[] {
  const { consumer, staleHosts = [] } = move;
  const options: RestartOptions = {
    mayReload: mayBeRunning(move),
    // The other hosts may be unhealthy because of their own stale files, so waiting for them could block the repair.
    awaitsPeers: false,
    hostsDownAtPlanning: move.deferral?.downHosts,
    stepsDown: canHandOverActiveRole(consumer),
  };
  const hosts = sortHostsForRestart(consumer).filter((host) => staleHosts.includes(host));
  const strandedHosts = hosts.filter((host) => isStranded(move, host));
  const otherHosts = hosts.filter((host) => !isStranded(move, host));
  const batches = [strandedHosts, ...splitIntoRollingBatches(move, otherHosts)];
  return batches.flatMap((batch) => planBatch(batch, options, steps));
}

function isStranded({ past, facts }: ProgramMove, host: string): boolean {
  const wasDown = past?.deferredHosts.includes(host) ?? false;
  const isDisconnected = facts?.disconnected?.includes(host) ?? false;
  return wasDown && isDisconnected;
}

function splitIntoRollingBatches({ consumer, facts }: ProgramMove, hosts: readonly string[]): Batch[] {
  return splitIntoBatches(hosts, chooseBatchSize(consumer, { isRolling: true }), facts?.active);
}

/** Edits the files of one batch, and restarts it. An empty batch yields no stages. */
function planBatch(batch: Batch, options: RestartOptions, steps: StepFactories): Stage[] {
  const edits = batch.map((host) => steps.edit(host));
  return buildStages("repoint", edits, ...steps.restart(batch, options));
}

/** A host with the active role needs the user's command `stepDown`, and a successor that is not restarted along with it. */
function canHandOverActiveRole(consumer: ProgramArgs): boolean {
  return hasSeveralBatches(consumer) && consumer.stepDown !== undefined;
}

function hasSeveralBatches(consumer: ProgramArgs): boolean {
  return chooseBatchSize(consumer, { isRolling: true }) < listHostNames(consumer.hosts).length;
}
