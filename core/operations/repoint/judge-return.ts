/**
 * After the repointing of a consumer has failed, decides whether the consumer may _return_ to its _origin_, the side that it was
 * leaving. A return undoes the whole move (`return-to-origin.ts`), so nothing may have changed on the destination yet.
 */
import type { ReturnVerdict } from "../../consumers/driver";
import { getConsumerDriver, type Consumer } from "../../consumers/drivers";
import type { MigrationError } from "../../engine/errors";
import { StepFailed, StepHadNoEffect } from "../../engine/execute";
import type { Run } from "../../engine/journal";
import { movesWholeEnsemble } from "../../engine/route";
import { listSteps, type Step } from "../../engine/step";
import { buildConsumerContext } from "../../migration/declared-consumers";
import type { MigrationContext } from "../../migration/state/context";
import { readHistory, type History } from "../../migration/state/history";
import { isRepointed } from "../../migration/state/state-table";

const UNSAFE: ReturnVerdict = { kind: "unsafe" };

/**
 * The verdict is one of:
 * - `safe`, if the consumer is stopped, its driver finds that it can start on the origin again, and the move is unused.
 * - `origin gone`, if the driver finds the consumer's data on the origin damaged or unreadable.
 * - `unsafe` in every other case, also if the driver has no `canReturn`. The consumer then stays paused.
 *
 * @param failure the error of the consumer's last repointing
 */
export async function judgeReturn(
  context: MigrationContext,
  consumer: Consumer,
  failure: MigrationError,
): Promise<ReturnVerdict> {
  const { args, history } = context;
  // In any other state, the consumer already reaches the destination, or the move has not stopped it.
  if (history.getConsumerState(consumer.name) !== "stopped") return UNSAFE;

  const driver = getConsumerDriver(consumer);
  const operation = { kind: "repoint", to: history.active } as const;
  const driverVerdict = await driver.canReturn?.(buildConsumerContext(context, consumer, operation));
  if (!driverVerdict) return UNSAFE;
  if (driverVerdict.kind !== "safe") return driverVerdict;

  const declared = args.consumers.map(({ name }) => name);
  return isMoveUnused(history, { consumer: consumer.name, declared, failure }) ? driverVerdict : UNSAFE;
}

interface FailedRepointing {
  readonly consumer: string;
  /** The names of all consumers. */
  readonly declared: readonly string[];
  readonly failure: MigrationError;
}

/** Whether the consumers all worked on the origin before the last move, and none has changed anything on the destination. */
export function isMoveUnused(history: History, { consumer, declared, failure }: FailedRepointing): boolean {
  const move = history.findLastMoveTo(history.active);
  // Only a partial move, which leaves the origin serving, is undone in this way.
  if (!move?.plan.route || movesWholeEnsemble(move.plan.route)) return false;
  const before = readHistory(history.runs.slice(0, history.runs.indexOf(move)));
  const didAllWorkOnOrigin = declared.every((name) => isRepointed(before.getConsumerState(name)));
  if (!didAllWorkOnOrigin) return false;

  const repointings = listRepointingsSinceMove(history);
  const hasTouchedOtherConsumer = repointings.some(
    ({ plan: { operation } }) => "consumer" in operation && operation.consumer !== consumer,
  );
  if (hasTouchedOtherConsumer) return false;

  return !mayHaveIrreversibleEffect(repointings, failure);
}

/** Omits the repointings that were undone. */
export function listRepointingsSinceMove({ runs, lastMoveId }: History): Run[] {
  const since = runs.slice(runs.findIndex(({ id }) => id === lastMoveId) + 1);
  return since.filter(({ plan, outcome }) => plan.operation.kind === "repoint" && outcome !== "undone");
}

/**
 * Whether the repointings have begun a step that is a point of no return. The attempt that has just failed is excused if it is known
 * to have had no effect. Only that one attempt is: a run can repeat a step, and an earlier attempt at it may have had an effect.
 */
function mayHaveIrreversibleEffect(repointings: readonly Run[], failure: MigrationError): boolean {
  const attempts = repointings.flatMap(listIrreversibleAttempts);
  const excusedCount = findStepWithoutEffect(failure) ? 1 : 0;
  // Fewer attempts than excused would mean that the journal does not match the failure, which is not safe either.
  return attempts.length !== excusedCount;
}

/**
 * Lists a step's id for each time that the run has begun a point of no return. The journal has an `intent` entry for each attempt.
 * An attempt that had no effect may have been withdrawn since, which is journaled as `undone`, and such an attempt is left out.
 */
function listIrreversibleAttempts({ plan, entries }: Run): string[] {
  const irreversibleIds = listSteps(plan)
    .filter(({ pointOfNoReturn }) => pointOfNoReturn)
    .map(({ id }) => id);
  const attempts: string[] = [];
  for (const entry of entries) {
    const beginsAttempt = entry.event === "intent" && irreversibleIds.includes(entry.step);
    if (beginsAttempt) attempts.push(entry.step);
    const withdrawsLastAttempt = entry.event === "undone" && entry.step === attempts.at(-1);
    if (withdrawsLastAttempt) attempts.pop();
  }
  return attempts;
}

/** @returns the step that has failed, if it is known to have changed nothing */
export function findStepWithoutEffect(failure: MigrationError): Step | undefined {
  if (failure instanceof StepFailed && failure.cause instanceof StepHadNoEffect) return failure.failed;
  return undefined;
}
