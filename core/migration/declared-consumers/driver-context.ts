/**
 * Builds the input with which a driver queries its consumer's hosts. A driver knows nothing about migrations, so it is
 * given the two ensembles as `from` and `to`, and a summary of what the journal says about the consumer.
 */
import type { ConsumerContext, ConsumerHistory, PrecedingMove } from "../../consumers/driver";
import type { Consumer } from "../../consumers/drivers";
import { selectPlainOrTlsEnsembles } from "../../consumers/secure";
import type { Run } from "../../engine/journal";
import type { Move, Repointing } from "../../engine/operation";
import { findWritersResumedTime } from "../../engine/timeline";
import { getMoveEnsembles } from "../inputs/sides";
import type { ConsumerStateName } from "../state/consumer-state";
import type { MigrationContext } from "../state/context";
import { readDeferredHosts } from "../state/deferred-hosts";
import type { History } from "../state/history";
import { hasMoveHaltedWriters, isReachingDataByForwarding, isRepointed } from "../state/state-table";

/** The operation for which a driver is asked (a move or a repointing), and the side to which that operation leads. */
export type ConsumerOperation = Pick<Move | Repointing, "kind" | "to">;

export function buildConsumerContext(
  { runtime, args, history }: MigrationContext,
  consumer: Consumer,
  { kind: operation, to: side }: ConsumerOperation,
): ConsumerContext<Consumer> {
  const { from, to } = selectPlainOrTlsEnsembles(consumer, getMoveEnsembles(args, side));
  return {
    runtime,
    consumer,
    from: from.withHosts(runtime),
    to: to.withHosts(runtime),
    past: getConsumerHistory(history, consumer),
    operation,
  };
}

/** Tells a driver what earlier runs have done to its consumer. */
function getConsumerHistory(history: History, consumer: Consumer): ConsumerHistory {
  const { name } = consumer;
  const state = history.getConsumerState(name);
  return {
    precedingMove: findPrecedingMove(history, state),
    placement: history.getPlacement(name),
    hasRunningWriters: !hasMoveHaltedWriters(state),
    hasResumedWriters:
      (state === "forwarded" || state === "resumed") &&
      findWritersResumedTime(history.runs, name) !== undefined,
    knowsOnlySource: !history.runs.some((run) => isRepointingToTarget(run, name)),
    deferredHosts: readDeferredHosts(history, consumer).declared,
    restartedHosts: listRestartedHosts(history, name),
    findLastResult: history.findLastResult,
  };
}

/**
 * Finds the finished move after which the consumer still has to be repointed. Until then, the consumer either reaches
 * the data through its old addresses (`forwarded`), or is cut off from ZooKeeper (`fenced`).
 */
function findPrecedingMove(history: History, state: ConsumerStateName): PrecedingMove {
  const move = history.findLastMoveTo(history.active);
  if (!move || isRepointed(state)) return { kind: "none" };
  if (isReachingDataByForwarding(state)) return { kind: "forwarded", plan: move.plan };
  return { kind: "fenced", id: move.id, plan: move.plan };
}

function listRestartedHosts({ runs, active, findLastMoveTo }: History, consumerName: string): string[] {
  const move = findLastMoveTo(active);
  if (!move) return [];
  return runs
    .slice(runs.indexOf(move) + 1)
    .filter(({ plan: { operation } }) => operation.kind === "repoint" && operation.consumer === consumerName)
    .flatMap(({ begunSteps, deferred }) =>
      begunSteps.filter(({ id, role }) => role === "restart" && !deferred.has(id)),
    )
    .map(({ host }) => host);
}

function isRepointingToTarget({ plan: { operation } }: Run, consumerName: string): boolean {
  return operation.kind === "repoint" && operation.consumer === consumerName && operation.to === "target";
}
