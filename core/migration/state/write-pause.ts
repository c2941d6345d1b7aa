/**
 * Finds out from the journal whether writes are paused and for whom, by the rules of `state-table.ts`. Pure.
 *
 * There are three sources of a pause. Only the first that applies is reported, and consumers come first, because their pause
 * outlasts that of the servers:
 * 1. An unfinished move has *fenced* consumers, that is, stopped their servers or paused their writers, or has cut them off.
 * 2. A finished move has left consumers waiting for their repointing. They may still wait when the next move begins, such as a
 *    rollback.
 * 3. An unfinished move has made ZooKeeper itself unavailable.
 */
import type { ActiveSide } from "../../engine/operation";
import { listStoppedJobsNow, omitJobs, resumesAtCutover } from "../../engine/timeline";
import { hasMoveReleased } from "./consumer-state";
import { listStillFencedConsumers } from "./fenced-consumers";
import type { History, UnfinishedMove } from "./history";
import { listConsumersFencedBy } from "./move-state";
import {
  formatAwaitedRepointing,
  formatFrozenServers,
  formatPausedConsumers,
  formatStateLabel,
  formatUnavailableServers,
} from "./pause-headlines";
import { CONSUMER_STATES, MOVE_STATES, type NextCommand } from "./state-table";

export interface WritePause extends FoundPause {
  /** The command that the operator should run to end the pause. */
  readonly nextCommand: NextCommand;
}

interface FoundPause {
  /**
   * What keeps clients from writing, which decides how far the journal can be trusted:
   * - `consumers`: they are stopped or not repointed. The journal is right about that.
   * - `servers`: ZooKeeper is unavailable. What the servers answer overrules the journal.
   * - `frozen servers`: a cutover may have frozen them. They thaw by themselves unless it has also pinned them.
   */
  readonly cause: "consumers" | "servers" | "frozen servers";
  /** Begins with `WRITES ARE PAUSED` or `WRITES MAY BE PAUSED`, and contains {@link stateLabel}. Has no full stop. */
  readonly headline: string;
  /** Whether only jobs are stopped, while ZooKeeper and the consumers serve all other clients. @default false */
  readonly isOnlyOfJobs?: boolean;
  /** Names the state of the move or of the consumers, such as `(state: armed)`. */
  readonly stateLabel: string;
  /** The side on which finishing the interrupted work resumes the writes. */
  readonly destination: ActiveSide;
}

/** The consumers that a command knows of. */
export interface DeclaredConsumers {
  readonly consumers: readonly string[];
  readonly abandonedConsumers?: readonly string[];
}

/** @returns undefined if everybody can write */
export function findWritePauseInJournal(
  history: History,
  declared: DeclaredConsumers,
): WritePause | undefined {
  // A move may have fenced a consumer that is not declared now, as when Pulumi's state lacks it.
  const consumers = [...declared.consumers, ...listUndeclaredConsumers(history, declared)];
  const pause =
    findConsumerPauseInMove(history, consumers) ??
    findPauseUntilRepointing(history, consumers) ??
    findServerPause(history);
  if (!pause) return undefined;
  // Whatever causes the pause, an unfinished move has to be dealt with first.
  const { unfinishedMove } = history;
  return { ...pause, nextCommand: unfinishedMove ? MOVE_STATES[unfinishedMove.state].next : "up" };
}

/** Lists the fenced consumers that are neither declared nor abandoned, so that nothing can resume them. */
export function listUndeclaredConsumers(
  { runs, finalized }: History,
  { consumers, abandonedConsumers = [] }: DeclaredConsumers,
): string[] {
  if (finalized) return [];
  return listStillFencedConsumers(runs).filter(
    (name) => ![...consumers, ...abandonedConsumers].includes(name),
  );
}

/** Lists the consumers whose jobs are stopped, and that accept the writes of all other clients. */
export function listServingDespiteStoppedJobs({
  runs,
  unfinishedMove: move,
  getConsumerState,
}: History): string[] {
  const stopped = listStoppedJobsNow(runs).map(({ name }) => name);
  const connected = stopped.filter(
    (name) => CONSUMER_STATES[getConsumerState(name)].reachesData !== "not yet",
  );
  if (!move) return connected;
  const { writes, dataIsOn } = MOVE_STATES[move.state];
  const isZooKeeperReachable =
    writes === "continue" && (dataIsOn === "sending side" || move.run.plan.route?.forwards === true);
  if (!isZooKeeperReachable) return [];
  const withServersStopped = listConsumersFencedBy(omitJobs(move.run));
  return connected.filter((name) => !withServersStopped.includes(name));
}

function findConsumerPauseInMove(history: History, consumers: readonly string[]): FoundPause | undefined {
  const { unfinishedMove: move, runs } = history;
  if (!move) return undefined;
  const paused = selectPausedInMove(move, consumers).filter((name) => !hasMoveReleased(runs, move.run, name));
  if (paused.length === 0) return undefined;
  const serving = listServingDespiteStoppedJobs(history);
  const parties = paused.map((name) => (serving.includes(name) ? `the jobs of ${name}` : name));
  return {
    ...toPauseOfMove(move, "consumers", formatPausedConsumers(move, parties)),
    isOnlyOfJobs: paused.every((name) => serving.includes(name)),
  };
}

function selectPausedInMove({ run, state }: UnfinishedMove, consumers: readonly string[]): string[] {
  switch (MOVE_STATES[state].pausedConsumers) {
    case "none":
      return [];
    case "stopped by the move":
      return listConsumersFencedBy(run).filter((name) => consumers.includes(name));
    case "not forwarded":
      // The data has already moved, so only a consumer that is forwarded and was not fenced can write.
      return consumers.filter((name) => !resumesAtCutover(run, name));
  }
}

function findPauseUntilRepointing(history: History, consumers: readonly string[]): FoundPause | undefined {
  const waiting = listWaitingConsumers(history, consumers);
  const finishedMove = history.findLastMoveTo(history.active);
  if (!finishedMove || waiting.length === 0) return undefined;
  const states = waiting.map(history.getConsumerState);
  const serving = listServingDespiteStoppedJobs(history);
  const isOnlyOfJobs = waiting.every((name) => serving.includes(name));
  const headline = formatAwaitedRepointing(finishedMove, waiting, states);
  return {
    cause: "consumers",
    isOnlyOfJobs,
    headline: isOnlyOfJobs ? `${headline}. Only its jobs are stopped` : headline,
    stateLabel: formatStateLabel(...states),
    destination: history.active,
  };
}

/** Lists those of the consumers that a finished move has left unable to write, or may have. */
export function listWaitingConsumers(history: History, consumers: readonly string[]): string[] {
  return consumers.filter((name) => CONSUMER_STATES[history.getConsumerState(name)].writes !== "continue");
}

function findServerPause({ unfinishedMove: move }: History): FoundPause | undefined {
  if (!move) return undefined;
  switch (MOVE_STATES[move.state].writes) {
    case "continue":
      return undefined;
    case "may be paused":
      return toPauseOfMove(move, "frozen servers", formatFrozenServers(move));
    case "paused":
      return toPauseOfMove(move, "servers", formatUnavailableServers(move));
  }
}

function toPauseOfMove(
  { run, state }: UnfinishedMove,
  cause: FoundPause["cause"],
  headline: string,
): FoundPause {
  return { cause, headline, stateLabel: formatStateLabel(state), destination: run.plan.operation.to };
}
