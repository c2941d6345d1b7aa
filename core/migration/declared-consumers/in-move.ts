/**
 * Asks a consumer's driver what a planned move means for it: whether it may run, how it is described, and whether the
 * consumer is stopped. Works from the state that `observe.ts` has returned, and contacts no host. An *offline* plan is
 * made from the arguments alone, so its consumers have no observed facts.
 */
import type { ConsumerArgs, ConsumerHistory, ConsumerMove, ConsumerState } from "../../consumers/driver";
import { getConsumerDriver } from "../../consumers/drivers";
import { checkConsumerPortAvailable, selectPlainOrTlsEnsembles } from "../../consumers/secure";
import type { Problem } from "../../engine/errors";
import type { Route } from "../../engine/route";
import type { MigrationArgs } from "../inputs/args";
import { getMoveEnsembles } from "../inputs/sides";
import { warnOfDownHosts } from "../state/deferred-hosts";
import type { History } from "../state/history";

/** Builds the input from which a driver plans its steps. */
export function buildConsumerMove(args: MigrationArgs, state: ConsumerState, route: Route): ConsumerMove {
  return { ...state, ...selectPlainOrTlsEnsembles(state.consumer, getMoveEnsembles(args, route.to)), route };
}

/**
 * Runs the driver's checks. Returns no problems for an offline plan, which has no observed facts.
 * @param options.healthMatters true before a migration, which should start only with a consumer that works. False for a
 *   rollback or a repointing, which may have to rescue a broken or fenced consumer, and so is refused for as little as
 *   possible
 */
export function checkConsumer(
  { facts, ...move }: ConsumerMove,
  { healthMatters }: { readonly healthMatters: boolean },
): Problem[] {
  if (!facts) return [];
  // That both ensembles have the consumer's kind of port, plain or TLS, is part of what a migration requires in
  // advance. A rescue is not refused for it.
  const portProblems = healthMatters ? checkConsumerPortAvailable(move) : [];
  return [...portProblems, ...getConsumerDriver(move.consumer).check({ ...move, facts }, healthMatters)];
}

/** Returns the driver's texts for the preview, with an empty list for each that it leaves out. */
export function describeConsumer(move: ConsumerMove) {
  const { warnings = [], ...description } = getConsumerDriver(move.consumer).describe?.(move) ?? {};
  return {
    found: [],
    impact: [],
    details: [],
    ...description,
    warnings: [...warnOfDownHosts(move), ...warnings],
  };
}

/** Whether the consumer keeps working through the cutover, because the old addresses are forwarded. */
export function isForwardedDuringMove(move: ConsumerMove): boolean {
  return move.route.forwards === true && !isStoppedDuringMove(move);
}

/** Whether the move stops the consumer's own servers, as opposed to only its writers. */
export function isStoppedDuringMove(move: ConsumerMove): boolean {
  // A driver's fence has stages in the phase `prepare`, which only check, and in the phase `fence`, which stop servers.
  // The commands that pause the writers are not among them, because `plan/consumer-fence.ts` adds those.
  const driverStages = getConsumerDriver(move.consumer).planFence(move);
  return driverStages.some(({ phase }) => phase === "fence");
}

/** Lists the subtrees that the consumers replace on the destination of a move that copies nothing. */
export function listRebuiltRoots(consumers: readonly ConsumerState[]): string[] {
  return consumers.flatMap(({ facts }) => facts?.rebuiltPaths ?? []);
}

// The consumers' states for offline plans.

/** Returns the consumers with nothing but their arguments. */
export function listOfflineConsumers({ consumers }: Pick<MigrationArgs, "consumers">): ConsumerState[] {
  return consumers.map((consumer) => ({ consumer }));
}

/**
 * Returns the consumers for the rollback plan that is shown after a migration, in its report and outputs. That plan
 * assumes that every consumer has been repointed to the target. The drivers look up what earlier steps have found in
 * `history`.
 */
export function listConsumersOnTarget(
  { consumers }: Pick<MigrationArgs, "consumers">,
  { findLastResult }: History,
): ConsumerState[] {
  const past: ConsumerHistory = {
    precedingMove: { kind: "none" },
    placement: { on: "target" },
    hasRunningWriters: true,
    knowsOnlySource: false,
    deferredHosts: [],
    findLastResult,
  };
  return consumers.map((consumer) => ({ consumer, past }));
}

/**
 * Returns a consumer for the rollback plan that the preview shows before a migration, when no step has found anything
 * yet. The observed facts will be out of date after the move. So they are passed as `earlierFacts`, from which a driver
 * takes only what the move does not change.
 */
export function predictStateAfterMove({ consumer, facts }: ConsumerState): ConsumerState {
  return { consumer, earlierFacts: facts };
}

/**
 * Whether the consumer's program continues its session after reconnecting. The driver of any other program has `listSessions`,
 * so that the cutover can end the sessions that the program would leave behind.
 */
export function resumesSessions(consumer: ConsumerArgs): boolean {
  return getConsumerDriver(consumer).listSessions === undefined;
}
