/**
 * The operations of `ConsumerRepoint`: points one consumer at the migration's active side. Never moves data, and
 * refuses to run before the move has finished.
 */
import { diffsOf } from "../../consumers/config-files";
import { Ending, needsDecision } from "../../engine/advice";
import { MigrationError } from "../../engine/errors";
import { show } from "../../engine/progress";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import { formatOperation } from "../../engine/operation";
import { describeSteps } from "../../engine/plan-text";
import { isClosing, type Plan } from "../../engine/step";
import type { Span } from "../../engine/timeline";
import { formatTimeline, isForwardedBy, timelineOf, writesResumedAt } from "../../engine/timeline";
import type { Row } from "../../report/model";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { hasSameChoices } from "../plan/choices";
import type { MigrationArgs, RepointArgs } from "../state/args";
import type { History } from "../state/history";
import { readHistory } from "../state/history";
import type { RepointAction } from "../state/next";
import { nextOfConsumer } from "../state/next";
import { readMigration, withMigrationRuntime } from "../session/open";
import { timeOfDay } from "../session/progress";
import type { Session } from "../session/session";
import type { Drift } from "./consumer-drift";
import { NO_DRIFT, readDrift } from "./consumer-drift";
import { driverOf } from "../../consumers/drivers";
import type { Wanted } from "../plan/repoint";
import { planRepoint } from "../plan/repoint";

export interface Repointed {
  readonly timeline: readonly Span[];
  /**
   * Seconds from the fence of the move until the last writer resumed, by the operator's clock. For a consumer
   * that was forwarded, that is the end of the cutover.
   */
  readonly writePauseSeconds?: number;
}

export interface RepointReview {
  readonly steps: readonly string[];
  /** Unified diffs, by host and path. */
  readonly diffs: Readonly<Record<string, readonly string[]>>;
  /** Rows for the terminal. Empty if a move comes first, because the move's preview already includes the repointing. */
  readonly summary: readonly Row[];
}

export async function reviewRepoint(args: RepointArgs): Promise<RepointReview> {
  const wanted = wantedOf(args);
  return withMigrationRuntime(wanted.migration, async (runtime) => {
    const { history, act, drift } = await standing(runtime, wanted);
    const { plan, observed } = await planRepoint(runtime, wanted, history);
    const found = [...drift.changed, ...drift.unseen].map((line) => ["Found", line] as const);
    const isChanged = drift.changed.length > 0;
    const todo = act.kind !== "nothing" ? plan : isChanged ? repairOf(plan, wanted, drift) : undefined;
    const steps = todo ? describeSteps(todo) : [];
    const isAlone = history.isSettledOn(wanted.to) && todo !== undefined;
    return {
      steps,
      diffs: diffsOf(observed.files, runtime.ensemble(wanted.to)),
      summary: isAlone ? [["PREVIEW", todo.title], ...found, ["Steps", steps.join("\n")]] : found,
    };
  });
}

export interface RepointStatus {
  /** Whether `up` has work to do, according to the hosts rather than Pulumi's state. */
  readonly awaits: boolean;
  readonly drift: Drift;
}

/** Whether the consumer works with the migration's active side, according to the journal and its files. */
export async function statusOf(args: RepointArgs): Promise<RepointStatus> {
  const wanted = wantedOf(args);
  return withMigrationRuntime(wanted.migration, async (runtime) => {
    const { history, act, drift } = await standing(runtime, wanted);
    const isSettled = history.isSettledOn(wanted.to) && act.kind === "nothing";
    return { awaits: !isSettled || drift.changed.length > 0, drift };
  });
}

async function standing(runtime: RuntimeContext, wanted: Wanted) {
  const history = await readMigration(runtime, wanted.migration);
  const act = nextOf(wanted, history);
  const isSettled = history.isSettledOn(wanted.to) && act.kind === "nothing";
  return { history, act, drift: isSettled ? await readDrift(runtime, wanted, history) : NO_DRIFT };
}

export function wantedOf(args: RepointArgs): Wanted {
  const migration = withOwnChecks(args);
  return { consumer: args.consumer, migration, to: migration.active };
}

/** The consumer's own verify commands replace the migration's. */
function withOwnChecks({ consumer, migration, verify }: RepointArgs): MigrationArgs {
  if (!verify) return migration;
  return { ...migration, verify: { ...migration.verify, [consumer.name]: verify } };
}

/** Repoints and verifies one consumer, and resumes its writers, in a session that is already open. */
export async function repointConsumer(session: Session, wanted: Wanted): Promise<Repointed> {
  const { consumer, to } = wanted;
  const { runtime, progress } = session;
  const history = readHistory(await session.runs());
  if (!history.isSettledOn(to)) throw migrationNotThere(to, history);
  const act = nextOf(wanted, history);
  if (act.kind === "nothing") return repair(session, wanted, history);
  try {
    const run =
      act.kind === "resume"
        ? await session.resume(act.run)
        : await session.run((await planRepoint(runtime, wanted, history)).plan);
    const timeline = timelineOf(run);
    const pause = findWritePause(history, consumer.name, run);
    show(progress, formatTimeline(timeline));
    if (pause) {
      const { until, seconds } = pause;
      progress.say(`${timeOfDay(until)}  WRITES RESUMED: ${consumer.name}, after ${seconds.toFixed(1)} s`);
    }
    return { timeline, writePauseSeconds: pause?.seconds };
  } catch (error) {
    if (!(error instanceof MigrationError) || !history.awaitsRepointing(consumer.name)) throw error;
    const runs = await session.runs().catch(() => history.runs);
    throw readHistory(runs).isReleased(consumer.name)
      ? notRestarted(consumer.name, to, error)
      : new StaysFenced(consumer.name, to, error);
  }
}

/** Repairs consumer files that were modified after the repointing, without pausing the writers. */
async function repair(session: Session, wanted: Wanted, history: History): Promise<Repointed> {
  const { runtime, progress } = session;
  const drift = await readDrift(runtime, wanted, history);
  const { changed, unseen } = drift;
  for (const line of [...changed, ...unseen]) progress.say(line);
  if (changed.length === 0) return { timeline: [] };
  const { plan } = await planRepoint(runtime, wanted, history);
  return { timeline: timelineOf(await session.run(repairOf(plan, wanted, drift))) };
}

/** The part of a repointing's plan that corrects changed files. */
function repairOf(plan: Plan, { consumer }: Wanted, { hosts }: Drift): Plan {
  const all = plan.stages.filter(({ phase }) => !isClosing(phase));
  const stages = driverOf(consumer).selectRepair?.(all, hosts) ?? all;
  return { ...plan, title: `repair the files of ${consumer.name}`, stages };
}

function nextOf({ consumer, migration, to }: Wanted, history: History): RepointAction {
  const isStillWanted = (run: Run) =>
    hasSameChoices(run.plan, migration) && !driverOf(consumer).mustReplan?.(run);
  return nextOfConsumer(history, { consumer: consumer.name, to }, isStillWanted);
}

/** The error for a repointing that was requested before the data had moved. */
function migrationNotThere(to: string, history: History): MigrationError {
  return new MigrationError(
    "migration-not-there",
    `the migration's active side is ${history.active}${history.pendingMove ? `, with a ${formatOperation(history.pendingMove.plan.operation)} left half done` : ""}; ` +
      `expected ${to}. Run pulumi up to finish the move first. No consumer was touched.`,
  );
}

/** Repointing failed after the data was moved. */
export class StaysFenced extends Ending {
  constructor(consumer: string, to: ActiveSide, cause: Error) {
    const isOpen = !needsDecision(cause);
    const lost = isOpen && to === "target" ? "; nothing is lost" : "";
    super("consumer-stays-fenced", {
      facts: `${cause.message}\n${consumer} stays fenced${lost}.`,
      advice: isOpen ? OPEN[to] : "",
      cause,
    });
  }
}

/**
 * The error for a repointing that failed after the consumer had reconnected by itself, so its writers are not paused.
 */
function notRestarted(consumer: string, to: ActiveSide, cause: Error): Ending {
  return new Ending("consumer-not-restarted", {
    facts: `${cause.message}\n${consumer} already uses the ${to}, and its writers are running.`,
    advice: "Fix the cause and run the same command again.",
    cause,
  });
}

/** The advice after a failed repointing, by destination. `pulumi destroy` cannot undo a rollback. */
const OPEN: Readonly<Record<ActiveSide, string>> = {
  target: "Retry: fix the cause and run pulumi up again. Roll back: pulumi destroy.",
  source:
    "Continue rolling back: fix the cause and run the same command again. To cancel it: set active: target and run pulumi up.",
};

/** Measures the time from the last move's fence until the consumer could write again. */
export function findWritePause(
  { runs }: History,
  consumer: string,
  repointing: Run,
): { until: Date; seconds: number } | undefined {
  // A standby or an undone rollback has not paused this consumer.
  const move = runs.findLast(({ plan, outcome }) => plan.operation.kind === "move" && outcome === "done");
  const fence = move && timelineOf(move).find((span) => span.phase === "fence");
  if (!fence) return undefined;
  const end = writesResumedAt(isForwardedBy(move, consumer) ? move : repointing);
  if (end === undefined) return undefined;
  const until = new Date(end);
  return { until, seconds: (until.getTime() - Date.parse(fence.from)) / 1000 };
}
