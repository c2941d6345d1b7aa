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
import { tolerateDownHosts, tolerateSickHosts } from "../driver";
import type { RestartOptions } from "../steps/service-restart";
import type { ProgramArgs } from "./args";
import { chooseBatchSize, sortHostsForRestart, splitIntoBatches } from "./batches";
import { chooseTreatment, mayBeRunning, type ProgramMove } from "./treatment";

/** No writer waits for the edits of a rolling change, so a silent host gets as long as SSH gives it. */
const EDIT_SILENCE_MS = 60_000;

/** Creates the steps for the consumer that is being planned. */
export interface StepFactories {
  edit(host: string): Step;
  checkStillHealthy(host: string): Step;
  checkStillConnected(host: string): Step;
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
      return tolerateSickHosts(move, planChangeDuringOutage(move, steps));
    case "repair":
      return tolerateDownHosts(move, planRepair(move, steps));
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
  const checks = buildStages("release", planChecksBeforeRelease(move, steps));
  const batches = splitIntoRollingBatches(move, sortHostsForRestart(consumer));
  const tolerate = consumer.writers?.pause?.length ? tolerateSickHosts : tolerateDownHosts;
  return [
    // The migration resumes paused writers right after the phase `release`. The program already works, so that phase comes first
    // here, and the writers need not wait for the restarts.
    ...tolerate(move, checks),
    ...batches.flatMap((batch) => tolerateFailedEdits(move, planBatch(batch, options, steps))),
  ];
}

/** An edit that fails, as on a read-only disk, has done no harm, so the other hosts go on. A failed restart stops the change. */
function tolerateFailedEdits(move: ProgramMove, stages: readonly Stage[]): Stage[] {
  return stages.flatMap((stage) =>
    stage.steps.every(({ role }) => role === "edit")
      ? tolerateSickHosts(move, [stage], { maxSilenceMs: EDIT_SILENCE_MS })
      : tolerateDownHosts(move, [stage]),
  );
}

/**
 * A host without a ZooKeeper connection may need this very plan in order to work, as after a failed restart. So its health is not
 * required, and nor is that of the others, whose check may cover the whole cluster.
 */
function planChecksBeforeRelease(move: ProgramMove, steps: StepFactories): Step[] {
  const hosts = listHostNames(move.consumer.hosts);
  const connectedHosts = hosts.filter((host) => !isDisconnected(move, host));
  if (connectedHosts.length === hosts.length) return hosts.map((host) => steps.checkStillHealthy(host));
  return connectedHosts.map((host) => steps.checkStillConnected(host));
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
  return splitIntoRollingBatches(move, hosts).flatMap((batch) => planBatch(batch, options, steps));
}

/**
 * Hosts without a ZooKeeper connection go first, because the others' restarts wait for their health. Such a host is *stranded* if the
 * last repointing has deferred it. Stranded hosts all form one batch, because the health check of the first might wait for a cluster
 * that needs the second. Any other may only be reconnecting, and so keeps to the size of a batch.
 */
function splitIntoRollingBatches(move: ProgramMove, hosts: readonly string[]): Batch[] {
  const { consumer, past, facts } = move;
  const split = (names: readonly string[]) =>
    splitIntoBatches(names, chooseBatchSize(consumer, { isRolling: true }), facts?.active);
  const disconnected = hosts.filter((host) => isDisconnected(move, host));
  const stranded = disconnected.filter((host) => past?.deferredHosts.includes(host));
  return [
    stranded,
    ...split(disconnected.filter((host) => !stranded.includes(host))),
    ...split(hosts.filter((host) => !disconnected.includes(host))),
  ];
}

function isDisconnected({ facts }: ProgramMove, host: string): boolean {
  return facts?.disconnected?.includes(host) ?? false;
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
