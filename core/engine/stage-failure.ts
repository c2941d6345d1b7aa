/**
 * Decides whether the failed steps of a stage fail the run. By default any failure does, but two kinds of stage can do without
 * some hosts, whose steps `run-stage.ts` then defers:
 *
 * - A stage with `maxDownHosts` tolerates that many hosts that are down, and with `defersSickHosts` also those that
 *   are broken or silent.
 * - A stage with a `quorum` tolerates any failure of a step, within two limits. At least `needs` of the quorum's hosts must
 *   succeed, and at most `maxBroken` hosts may be _broken_, which means that the host is reachable, but the step fails there.
 *
 * Once a host's step has been deferred, later stages of these kinds _skip_ that host without trying it.
 */
import { filterConcurrently } from "./concurrently";
import { HostUnreachable, MigrationError } from "./errors";
import type { PlanPass } from "./execution";
import { groupBy } from "./group-by";
import {
  getStepConsumer,
  listSteps,
  toleratesDownHosts,
  type Stage,
  type StageQuorum,
  type Step,
} from "./step";
import { StepFailed } from "./step-errors";

type PassHistory = Pick<
  PlanPass<unknown>,
  "plan" | "results" | "deferredHosts" | "deferredConsumerSteps" | "toleratedFailures" | "isHostDown"
>;

/**
 * @param errors what the stage's steps have thrown. An error that is no {@link StepFailed} is never tolerated.
 * @returns the error that ends the run, or undefined if the run can go on
 */
export async function findFatalFailure(
  pass: PassHistory,
  stage: Stage,
  errors: readonly Error[],
): Promise<Error | undefined> {
  const { quorum } = stage;
  if (quorum) return checkQuorumStage(pass, { ...stage, quorum }, errors);
  if (toleratesDownHosts(stage)) return checkDownHostLimit(pass, stage, errors);
  return errors[0];
}

/** Whether the step is deferred without being tried. */
export function isSkipped(pass: PassHistory, stage: Stage, step: Step): boolean {
  if (stage.quorum) return pass.deferredHosts.has(step.host);
  const isSamePlace = (other: Step) =>
    other.host === step.host && getStepConsumer(other) === getStepConsumer(step);
  return toleratesDownHosts(stage) && pass.deferredConsumerSteps.some(isSamePlace);
}

/** Whether deferring these steps too would keep each of their consumers within the stage's `maxDownHosts`. */
export function canDoWithout(
  pass: PassHistory,
  { maxDownHosts = 0 }: Stage,
  steps: readonly Step[],
): boolean {
  const consumers = new Set(steps.map(getStepConsumer));
  const earlierSteps = pass.deferredConsumerSteps.filter((step) => consumers.has(getStepConsumer(step)));
  const countHosts = (ownSteps: readonly Step[]) => new Set(ownSteps.map(({ host }) => host)).size;
  return groupBy([...earlierSteps, ...steps], getStepConsumer).every(
    (own) => countHosts(own) <= maxDownHosts,
  );
}

function checkQuorumStage(
  { deferredHosts, toleratedFailures }: PassHistory,
  { steps, quorum }: Stage & { readonly quorum: StageQuorum },
  errors: readonly Error[],
): Error | undefined {
  const unexpectedError = errors.find((error) => !(error instanceof StepFailed));
  if (unexpectedError) return unexpectedError;

  const failures = errors.filter((error) => error instanceof StepFailed);
  const skippedHosts = steps.map(({ host }) => host).filter((host) => deferredHosts.has(host));
  // A skipped host has failed in an earlier stage. If it was broken then, it still counts as broken.
  const earlierFailures = toleratedFailures.filter(({ failed }) => skippedHosts.includes(failed.host));
  const failuresOfBrokenHosts = [...failures, ...earlierFailures].filter(isHostBroken);
  return (
    checkBrokenHostLimit(quorum, failuresOfBrokenHosts, skippedHosts) ??
    checkEnoughSucceeded(quorum, failures, skippedHosts)
  );
}

function isHostBroken({ cause, failed }: StepFailed): boolean {
  // A step may also contact other hosts. If one of those does not answer, the step's own host is still reachable.
  const isOwnHostUnreachable = cause instanceof HostUnreachable && cause.host === failed.host;
  return !isOwnHostUnreachable;
}

/** @returns the failure of the first broken host, if more than `maxBroken` hosts may be broken */
function checkBrokenHostLimit(
  { maxBroken }: StageQuorum,
  failuresOfBrokenHosts: readonly StepFailed[],
  skippedHosts: readonly string[],
): StepFailed | undefined {
  // As long as no host is known to be broken, the limit does not apply, however many hosts are unreachable or skipped.
  const [firstFailure] = failuresOfBrokenHosts;
  if (!firstFailure) return undefined;

  // Otherwise every skipped host counts as possibly broken. `toleratedFailures` lacks the failures from before an interruption,
  // so a resumed run cannot tell whether a host was skipped as broken or as unreachable.
  const possiblyBrokenHosts = new Set([...listFailedHosts(failuresOfBrokenHosts), ...skippedHosts]);
  return possiblyBrokenHosts.size > (maxBroken ?? Infinity) ? firstFailure : undefined;
}

/** @returns an error if fewer than `needs` of the quorum's hosts have succeeded */
function checkEnoughSucceeded(
  { hosts, needs }: StageQuorum,
  failures: readonly StepFailed[],
  skippedHosts: readonly string[],
): MigrationError | undefined {
  const failedOrSkipped = new Set([...listFailedHosts(failures), ...skippedHosts]);
  const missingHosts = hosts.filter((host) => failedOrSkipped.has(host));
  const succeeded = hosts.length - missingHosts.length;
  if (succeeded >= needs) return undefined;

  const summary =
    `${missingHosts.join(", ")}: unreachable or broken, so the step succeeded on ${succeeded} of ${hosts.length} hosts; ` +
    `expected at least ${needs}. Bring the hosts back.`;
  const [cause] = failures;
  const text = cause ? `${cause.text}\n${summary}` : summary;
  return new MigrationError("stage-quorum-missed", text, { cause, step: cause?.step });
}

/** Unless the stage defers every sick host, probes the hosts of the failed steps, to see whether they are down. */
async function checkDownHostLimit(
  pass: PassHistory,
  stage: Stage,
  errors: readonly Error[],
): Promise<Error | undefined> {
  const failures = errors.filter((error) => error instanceof StepFailed);
  const failedSteps = failures.map(({ failed }) => failed);
  if (stage.defersSickHosts && isChangeAtFault(pass, failures)) return errors[0];
  const isExcused = async ({ host }: Step) =>
    stage.defersSickHosts ?? (await pass.isHostDown?.(host)) ?? false;
  const excusedSteps = await filterConcurrently(failedSteps, isExcused);
  if (!canDoWithout(pass, stage, excusedSteps)) return errors[0];
  return errors.find((error) => !(error instanceof StepFailed && excusedSteps.includes(error.failed)));
}

/**
 * If a restart or a health check has failed on more working hosts than it has succeeded on, the new configuration is the likelier
 * cause. Going on would then take the next hosts out of service too.
 */
function isChangeAtFault({ plan, results }: PassHistory, failures: readonly StepFailed[]): boolean {
  const brokenSteps = failures
    .filter(
      (failure) =>
        isHostBroken(failure) && (failure.failed.role === "restart" || failure.failed.role === "verify"),
    )
    .map(({ failed }) => failed);
  const doneSteps = listSteps(plan).filter(({ id }) => results.has(id));
  return groupBy(brokenSteps, ({ kind }) => kind).some(
    (steps) => steps.length > doneSteps.filter(({ kind }) => kind === steps[0].kind).length,
  );
}

function listFailedHosts(failures: readonly StepFailed[]): string[] {
  return failures.map(({ failed }) => failed.host);
}
