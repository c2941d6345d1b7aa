/**
 * Estimates this tool's own share of a consumer's pause. A consumer that is not forwarded cannot write from the move's
 * fence until its repointing releases it. Every stage in between takes round trips over the operator's link to the
 * hosts, and every step takes some time and traffic, which adds up for a slow link or many hosts.
 *
 * The preview first calls {@link measureLinkForPause}, once. With the result, it calls {@link estimateStagesSeconds}
 * for each consumer that {@link listPausedUntilRepointed} returns.
 */
import type { ConsumerState } from "../../consumers/driver";
import { getConsumerDeclaration } from "../../consumers/drivers";
import { ask } from "../../engine/ask";
import type { SecondsRange } from "../../engine/interval";
import { runTrial } from "../../engine/observation";
import { movesWholeEnsemble, type Route } from "../../engine/route";
import { blocksWrites, listSteps, splitAfterRelease, type Plan, type Stage } from "../../engine/step";
import { resumesAtCutover } from "../../engine/timeline";
import type { Host } from "../../host/contract";
import { measureLinkSpeed, type LinkSpeed } from "../../zookeeper/relay/measure";
import { commit } from "../../zookeeper/steps/cutover/commit";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { buildConsumerMove } from "../declared-consumers";
import type { MigrationArgs } from "../inputs/args";
import { isReleasedByMove, planRepointStages } from "../plan/consumer-stages";

export interface PlannedMove {
  readonly args: MigrationArgs;
  readonly route: Route;
  readonly plan: Plan;
  readonly consumers: readonly ConsumerState[];
}

// In these ranges, `low` is for idle, fast hosts, and `high` for a whole fleet that is simulated on one machine with
// two cores. `npm run bench -- fleet` checks them.

/** A stage is journaled, observed, applied and observed again, and most requests take two round trips. */
const ROUND_TRIPS_PER_STAGE = { low: 4, high: 16 };
/** The steps of a stage run concurrently, but they share this machine, the jump host and the link. */
const SECONDS_PER_STEP = { low: 0.001, high: 0.08 };
const BYTES_PER_STEP = { low: 2_000, high: 20_000 };

/**
 * Estimates the time for the stages that the consumer waits for, without the time that its servers and the user's
 * commands take.
 */
export function estimateStagesSeconds(
  move: PlannedMove,
  state: ConsumerState,
  link: LinkSpeed,
): SecondsRange {
  const stages = listStagesInPause(move, state);
  const stepCount = countStepsOnConsumerHosts(state, stages);
  const estimate = (bound: "low" | "high") => {
    const roundTripCount = stages.length * ROUND_TRIPS_PER_STAGE[bound];
    const secondsPerStep = SECONDS_PER_STEP[bound] + BYTES_PER_STEP[bound] / link.bytesPerSecond;
    return roundTripCount * link.roundTripSeconds + stepCount * secondsPerStep;
  };
  return { low: estimate("low"), high: estimate("high") };
}

/** Lists the consumers that cannot write from the move's pause until they are repointed. */
export function listPausedUntilRepointed(move: PlannedMove): ConsumerState[] {
  return move.consumers.filter(({ consumer }) => !resumesAtCutover(move, consumer.name));
}

/** Lists the stages that the consumer waits for: first those of the move, and then those of its own repointing. */
export function listStagesInPause({ args, route, plan }: PlannedMove, state: ConsumerState): Stage[] {
  const stagesSinceWritesStop = plan.stages.slice(plan.stages.findIndex(blocksWrites));
  const waitsForCleanUp = !isReleasedByMove(buildConsumerMove(args, state, route));
  // The phases between these two copy the last writes and start the destination, and `estimate-pause.ts` estimates those.
  const moveStages = stagesSinceWritesStop.filter(
    ({ phase }) => phase === "fence" || (phase === "clean up" && waitsForCleanUp),
  );
  const repointingStages = splitAfterRelease(planRepointStages(args, state, route)).untilRelease;
  return [...moveStages, ...repointingStages];
}

function countStepsOnConsumerHosts({ consumer }: ConsumerState, stages: readonly Stage[]): number {
  const { hosts } = getConsumerDeclaration(consumer);
  return listSteps({ stages }).filter(({ host }) => Object.hasOwn(hosts, host)).length;
}

/**
 * Measures the link with about as much data as the pause would send over it.
 * @returns undefined if no estimate depends on the link, or if it could not be measured
 */
export async function measureLinkForPause(
  runtime: RuntimeContext,
  move: PlannedMove,
): Promise<LinkSpeed | undefined> {
  const paused = listPausedUntilRepointed(move);
  if (!doesPauseDependOnLink(move.route, paused)) return undefined;
  // The host of the commit step is known to be reachable, because it has answered while the move was planned.
  const commitStep = listSteps(move.plan).find(({ kind }) => kind === commit.kind);
  if (!commitStep) return undefined;
  const bytes = estimateBytesInPause(move, paused);
  return tryMeasuringLink(runtime.host(commitStep.host), bytes);
}

/**
 * In a move of the whole ensemble, the link counts if the data is copied during the pause, or if consumers wait for
 * their repointing. A live cutover by itself is measured elsewhere (`estimate-pause.ts`).
 */
function doesPauseDependOnLink(route: Route, pausedConsumers: readonly ConsumerState[]): boolean {
  if (!movesWholeEnsemble(route)) return false;
  return route.strategy !== "live" || pausedConsumers.length > 0;
}

function estimateBytesInPause(move: PlannedMove, pausedConsumers: readonly ConsumerState[]): number {
  let stepCount = 0;
  for (const state of pausedConsumers)
    stepCount += countStepsOnConsumerHosts(state, listStagesInPause(move, state));
  return stepCount * BYTES_PER_STEP.high;
}

/**
 * Sends the bytes from the host through this machine and back to the same host, so that only the operator's link is
 * measured.
 */
async function tryMeasuringLink(host: Host, bytes: number): Promise<LinkSpeed | undefined> {
  // `runTrial` declares that the host is the same afterwards, so that the preview's cached reads of it stay valid.
  const answer = await ask(runTrial(() => measureLinkSpeed(host, host, bytes)));
  return answer.state === "known" ? answer.value : undefined;
}
