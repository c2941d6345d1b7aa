/**
 * Estimates a move's write pause, and words the preview's row about it. A consumer that stays paused until it is repointed waits
 * for the sum of four terms, of which the first two are its outage:
 * 1. ZooKeeper's own pause, which is measured on the hosts for a live cutover, and computed from the number of znodes for a snapshot.
 * 2. The stages that repoint it. Consumers are repointed one after the other, so at worst it waits for all of them.
 * 3. Pulumi's change from the migration's resource to the consumer's, unless the move releases the consumer itself.
 * 4. The time that its servers need to get ready after they have opened a new ZooKeeper session.
 */
import type { ConsumerState } from "../../consumers/driver";
import { getConsumerDeclaration, getConsumerDriver } from "../../consumers/drivers";
import { ask, assumeIfUnknown } from "../../engine/ask";
import type { SecondsRange } from "../../engine/interval";
import { runPrivateTrial } from "../../engine/observation";
import { movesWholeEnsemble, type Route } from "../../engine/operation";
import { blocksWrites, listSteps, splitAfterRelease, type Plan, type Stage } from "../../engine/step";
import { omitStepsOfJobs, resumesAtCutover } from "../../engine/timeline";
import { formatMs } from "../../host/deadline";
import { measureLinkSpeed, type LinkSpeed } from "../../zookeeper/relay/measure";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { commit } from "../../zookeeper/steps/cutover/commit";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { estimatePause } from "../../zookeeper/steps/fence/estimate-pause";
import { buildConsumerMove, describeConsumer } from "../declared-consumers";
import type { MigrationArgs } from "../inputs/args";
import { roundUpToBound } from "../plan/bounds";
import { isReleasedByMove, planRepointStages } from "../plan/repointing";
import { describePauseLimit } from "../plan/whole-ensemble";

const STOP_SECONDS = 2;
const TAIL_SECONDS = 1;
const EMPTY_START_SECONDS = 4;
const LOADED_ZNODES_PER_SECOND = 150_000;
/** Freezing, copying the tail, starting, verifying, pinning and committing, with the journal's writes between them. */
const SNAPSHOT_PAUSE_ROUND_TRIPS = 80;
/** A consumer's server gets a new session when it is repointed and, if it is forwarded, one before that at the cutover. */
const MAX_NEW_SESSIONS = 2;

/** The pause of a move itself, without what its consumers add. */
export interface ExpectedPause {
  /** Such as `about 300 ms in ZooKeeper`, or the reason why there is no estimate. */
  readonly text: string;
  /** For how long ZooKeeper is unavailable. Absent if that is unknown, or if both ensembles keep serving. */
  readonly seconds?: number;
}

export interface PlannedMove {
  readonly args: MigrationArgs;
  readonly route: Route;
  readonly plan: Plan;
  readonly consumers: readonly ConsumerState[];
}

export interface MeasuredMove extends PlannedMove {
  /** The speed of the operator's connection to the hosts. Absent if it was not measured. */
  readonly link?: LinkSpeed;
}

/**
 * Estimates the pause of a live cutover from the better of two samples, rounded up to 100 ms.
 * @param from the serving ensemble
 */
export async function estimateCutoverPause(args: MigrationArgs, from: Ensemble): Promise<ExpectedPause> {
  const limitMs = args.maxPauseSeconds * 1000;
  const sample = () => estimatePause(from, { timeoutMs: limitMs });
  const [first, second] = [await sample(), await sample()];
  const best = first.ms < second.ms ? first : second;
  const ms = Math.ceil(best.ms / 100) * 100;
  if (best.ms <= limitMs) return { text: `about ${formatMs(ms)} in ZooKeeper`, seconds: ms / 1000 };
  if (best.failure)
    return { text: `could not be estimated, so the cutover would not begin at present (${best.failure})` };
  return { text: `MORE THAN maxPauseSeconds at present, so the cutover would not begin (${best.found})` };
}

/**
 * Estimates the pause of a move by snapshot, rounded up from measurements on a two-core machine with 10 000, 100 000 and
 * 300 000 znodes: a constant for stopping and electing, plus the time to load the tree. Copying the log's tail is not
 * included, because its size is not known in advance.
 */
export function estimateSnapshotPause(znodes: number): ExpectedPause {
  const seconds = STOP_SECONDS + TAIL_SECONDS + estimateStartSeconds(znodes);
  return { text: `about ${seconds} s in ZooKeeper`, seconds };
}

/** Breaks {@link estimateSnapshotPause} down, for the plan page. */
export function formatSnapshotPauseParts(znodes: number): string {
  return `stop ${STOP_SECONDS} s, copy the last transactions ${TAIL_SECONDS} s, start ${estimateStartSeconds(znodes)} s (from the bound on znodes)`;
}

/**
 * Measures the operator's link with about as much data as the pause would send over it.
 * @returns undefined if no estimate depends on the link, or if it could not be measured
 */
export async function measureLinkForPause(
  runtime: RuntimeContext,
  move: PlannedMove,
): Promise<LinkSpeed | undefined> {
  const paused = listPausedUntilRepointed(move);
  // The link counts only if the data is copied during the pause, or if consumers wait for their repointing.
  if (!movesWholeEnsemble(move.route)) return undefined;
  if (move.route.strategy === "live" && paused.length === 0) return undefined;

  // The host of the commit step is known to be reachable, because it has answered while the move was planned.
  const commitStep = listSteps(move.plan).find(({ kind }) => kind === commit.kind);
  if (!commitStep) return undefined;
  let bytes = 0;
  for (const state of paused) {
    const stepCount = countStepsOnConsumerHosts(state, listStagesInPause(move, state));
    bytes += stepCount * chooseCosts(move, state).bytesPerStep.high;
  }

  // The bytes go through this machine and back to the same host, so that only the operator's link is measured.
  const host = runtime.host(commitStep.host);
  // `runPrivateTrial` declares that the host is the same afterwards, so that the preview's cached reads of it stay valid.
  return assumeIfUnknown(await ask(runPrivateTrial(() => measureLinkSpeed(host, host, bytes))), undefined);
}

/**
 * Words the row `WRITES PAUSE`. The time limit applies only to the move's own pause, in the first line:
 *
 * ```
 * about 200 ms in ZooKeeper, gives up after 3 s (3 attempts)
 * 0.1 to 8 s in clickhouse, again as each replica is repointed
 * 2 to 30 s for the writers of clickhouse, whose jobs are stopped
 * 1 to 20 s in app, plus its restarts
 * ```
 * @param pauseWithoutLink the move's own pause, before the link's latency is added. Absent if the hosts were not measured
 * @returns an empty text if the move has neither an estimate nor a time limit
 */
export function formatExpectedPauses(move: MeasuredMove, pauseWithoutLink?: ExpectedPause): string {
  const { args, plan, route, link } = move;
  let movePause = pauseWithoutLink;
  if (movePause && link && route.strategy === "snapshot") movePause = addLinkLatency(movePause, link);
  const limits = describePauseLimit(args, plan);
  const firstLine = (movePause ? [movePause.text, ...limits] : limits).join(", ");
  if (firstLine === "") return "";
  // The strategy `none` copies nothing, and never pauses ZooKeeper. The move's own pause is then the time in which the consumer
  // rebuilds its znodes, so a line for the consumer would only repeat the first.
  if (route.strategy === "none") return firstLine;

  // The estimate of ZooKeeper's pause is rounded up, so the low end of the range is a fraction of it. The fraction is smaller for a
  // snapshot move, whose estimate comes from constants for slow hosts instead of a measurement.
  const seconds = movePause?.seconds;
  const lowFraction = route.strategy === "snapshot" ? 1 / 4 : 1 / 2;
  const zookeeperPause = seconds === undefined ? undefined : { low: seconds * lowFraction, high: seconds };
  const consumerLines = move.consumers.flatMap((state) => listConsumerLines(move, state, zookeeperPause));
  return [firstLine, ...consumerLines.filter((line) => line !== undefined)].join("\n");
}

function estimateStartSeconds(znodes: number): number {
  return Math.ceil(EMPTY_START_SECONDS + roundUpToBound(znodes) / LOADED_ZNODES_PER_SECOND);
}

/** Adds the operator's distance to {@link estimateSnapshotPause}. The estimate of a live cutover already includes it. */
function addLinkLatency(pause: ExpectedPause, { roundTripSeconds }: LinkSpeed): ExpectedPause {
  if (pause.seconds === undefined) return pause;
  const seconds = pause.seconds + Math.floor(SNAPSHOT_PAUSE_ROUND_TRIPS * roundTripSeconds);
  return { text: `about ${seconds} s in ZooKeeper`, seconds };
}

/** @returns a line for the consumer, unless it waits only as long as ZooKeeper as far as is known, and one for its stopped jobs */
function listConsumerLines(
  move: MeasuredMove,
  state: ConsumerState,
  zookeeperPause: SecondsRange | undefined,
): (string | undefined)[] {
  const { name, writers } = state.consumer;
  const consumerMove = buildConsumerMove(move.args, state, move.route);
  // A driver may know how its kind of consumer reacts to being without ZooKeeper for some time.
  const askDriver = (time: SecondsRange | undefined) =>
    getConsumerDriver(state.consumer).estimatePause?.(consumerMove, time);
  // A consumer that keeps working through the forwarded addresses is without ZooKeeper only during the cutover.
  if (resumesAtCutover(move, name)) return [askDriver(zookeeperPause)];

  const { link } = move;
  const outage = link && zookeeperPause && estimateOutage(move, state, { zookeeperPause, link });
  const formatUntilRepointed = (subject: string) => {
    if (!outage) return `${subject} until repointed`;
    const { activationSeconds: secondsPerNewSession = 0, reloads: onlyReloads } =
      describeConsumer(consumerMove);
    const { low, high } = estimateWholePause(move, state, { outage, secondsPerNewSession });
    const line = `${low} to ${high} s ${subject}`;
    // The duration of a restart cannot be estimated. A reload of the configuration is a step of the same role, but adds no time.
    if (onlyReloads) return line;
    const steps = listSteps({ stages: listStagesInPause(move, state) });
    return steps.some(({ role }) => role === "restart") ? `${line}, plus its restarts` : line;
  };

  // A consumer of which only the jobs are stopped also waits only for the cutover. Any other waits until it is repointed.
  const consumerLine = resumesAtCutover({ plan: omitStepsOfJobs(move.plan) }, name)
    ? askDriver(zookeeperPause)
    : (askDriver(outage) ?? formatUntilRepointed(`in ${name}`));
  if (!writers?.pause?.length) return [consumerLine];
  return [consumerLine, formatUntilRepointed(`for the writers of ${name}, whose jobs are stopped`)];
}

/** Adds up the first two terms. */
function estimateOutage(
  move: PlannedMove,
  consumer: ConsumerState,
  { zookeeperPause, link }: { readonly zookeeperPause: SecondsRange; readonly link: LinkSpeed },
): SecondsRange {
  const slowestRepointings = listPausedUntilRepointed(move).map(
    (paused) => estimateStagesSeconds(move, paused, link).high,
  );
  return {
    low: zookeeperPause.low + estimateStagesSeconds(move, consumer, link).low,
    high: slowestRepointings.reduce((sum, seconds) => sum + seconds, zookeeperPause.high),
  };
}

/** Adds the last two terms to the outage, and rounds to whole seconds. */
function estimateWholePause(
  move: PlannedMove,
  consumer: ConsumerState,
  { outage, secondsPerNewSession }: { readonly outage: SecondsRange; readonly secondsPerNewSession: number },
): SecondsRange {
  const { resourceChangeSeconds } = chooseCosts(move, consumer);
  const low = Math.max(1, Math.round(outage.low + resourceChangeSeconds.low));
  const high = outage.high + resourceChangeSeconds.high + MAX_NEW_SESSIONS * secondsPerNewSession;
  return { low, high: Math.max(low + 1, Math.ceil(high)) };
}

/** Lists the stages that the consumer waits for: first those of the move, and then those of its own repointing. */
function listStagesInPause({ args, route, plan }: PlannedMove, state: ConsumerState): Stage[] {
  const stagesSinceWritesStop = plan.stages.slice(plan.stages.findIndex(blocksWrites));
  const waitsForCleanUp = !isReleasedByMove(buildConsumerMove(args, state, route));
  // The phases between these two copy the last writes and start the destination, which is ZooKeeper's own pause.
  const moveStages = stagesSinceWritesStop.filter(
    ({ phase }) => phase === "fence" || (phase === "clean up" && waitsForCleanUp),
  );
  const repointingStages = splitAfterRelease(planRepointStages(args, state, route)).untilRelease;
  return [...moveStages, ...repointingStages];
}

/** Lists the consumers that cannot write from the move's pause until they are repointed. */
function listPausedUntilRepointed(move: PlannedMove): ConsumerState[] {
  return move.consumers.filter(({ consumer }) => !resumesAtCutover(move, consumer.name));
}

/**
 * Estimates this tool's own part of a consumer's pause, without the time that its servers and the user's commands take. Every stage
 * takes round trips over the operator's link, and every step takes some time and traffic, which adds up for a slow link or many hosts.
 */
function estimateStagesSeconds(move: PlannedMove, state: ConsumerState, link: LinkSpeed): SecondsRange {
  const stages = listStagesInPause(move, state);
  const stepCount = countStepsOnConsumerHosts(state, stages);
  const { roundTripsPerStage, secondsPerStep, bytesPerStep } = chooseCosts(move, state);
  const estimate = (bound: "low" | "high") => {
    const roundTripCount = stages.length * roundTripsPerStage[bound];
    const stepSeconds = secondsPerStep[bound] + bytesPerStep[bound] / link.bytesPerSecond;
    return roundTripCount * link.roundTripSeconds + stepCount * stepSeconds;
  };
  return { low: estimate("low"), high: estimate("high") };
}

function countStepsOnConsumerHosts({ consumer }: ConsumerState, stages: readonly Stage[]): number {
  const { hosts } = getConsumerDeclaration(consumer);
  return listSteps({ stages }).filter(({ host }) => Object.hasOwn(hosts, host)).length;
}

/** `low` is for idle, fast hosts, and `high` for a whole fleet that is simulated on two cores. `npm run bench -- fleet` checks them. */
interface Costs {
  readonly roundTripsPerStage: SecondsRange;
  /** The steps of a stage run concurrently, but they share this machine, the jump host and the link. */
  readonly secondsPerStep: SecondsRange;
  readonly bytesPerStep: SecondsRange;
  /** From the end of the move's own stages to the first stage of the repointing. */
  readonly resourceChangeSeconds: SecondsRange;
}

/** A stage is journaled, observed, applied and observed again. The consumer's resource first takes the lock, and observes its hosts. */
const COSTS_IN_OWN_RESOURCE: Costs = {
  roundTripsPerStage: { low: 4, high: 16 },
  secondsPerStep: { low: 0.001, high: 0.08 },
  bytesPerStep: { low: 2_000, high: 20_000 },
  resourceChangeSeconds: { low: 0.5, high: 15 },
};

/** The move has planned the repointing and staged its files, so that a step is one request or query. */
const COSTS_IN_MOVE: Costs = {
  roundTripsPerStage: { low: 3, high: 6 },
  secondsPerStep: { low: 0.01, high: 0.02 },
  bytesPerStep: { low: 1_000, high: 4_000 },
  resourceChangeSeconds: { low: 0, high: 0 },
};

function chooseCosts({ args, route }: PlannedMove, state: ConsumerState): Costs {
  return isReleasedByMove(buildConsumerMove(args, state, route)) ? COSTS_IN_MOVE : COSTS_IN_OWN_RESOURCE;
}
