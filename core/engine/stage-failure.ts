/**
 * Decides whether the failed steps of a stage fail the run. By default any failure does, but two kinds of stage can do without
 * some hosts, whose steps `run-stage.ts` then defers:
 *
 * - A stage with `maxDownHosts` tolerates that many hosts that are down, and no other failure.
 * - A stage with a `quorum` tolerates any failure of a step, within two limits. At least `needs` of the quorum's hosts must
 *   succeed, and at most `maxBroken` hosts may be _broken_, which means that the host is reachable, but the step fails there.
 *
 * Once a host's step has been deferred, later stages of these kinds _skip_ that host without trying it.
 */
import { filterConcurrently } from "./concurrently";
import { HostUnreachable, MigrationError } from "./errors";
import type { PlanPass } from "./execution";
import type { Stage, StageQuorum } from "./step";
import { StepFailed } from "./step-errors";

type PassHistory = Pick<PlanPass<unknown>, "deferredHosts" | "toleratedFailures" | "isHostDown">;

/**
 * @param errors what the stage's steps have thrown. An error that is no {@link StepFailed} is never tolerated.
 * @returns the error that ends the run, or undefined if the run can go on
 */
export async function findFatalFailure(
  pass: PassHistory,
  stage: Stage,
  errors: readonly Error[],
): Promise<Error | undefined> {
  const { quorum, maxDownHosts } = stage;
  if (quorum) return checkQuorumStage(pass, { ...stage, quorum }, errors);
  if (maxDownHosts !== undefined) return checkDownHostLimit(pass, maxDownHosts, errors);
  return errors[0];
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

/**
 * Probes the hosts of the failed steps, to see whether they are down. `maxDownHosts` is a limit for the whole run, so every host
 * that an earlier stage has deferred counts as down too, without a probe.
 */
async function checkDownHostLimit(
  { deferredHosts, isHostDown }: PassHistory,
  maxDownHosts: number,
  errors: readonly Error[],
): Promise<Error | undefined> {
  const failedHosts = listFailedHosts(errors.filter((error) => error instanceof StepFailed));
  const newlyDown = isHostDown ? await filterConcurrently(failedHosts, isHostDown) : [];
  const downHosts = new Set([...deferredHosts, ...newlyDown]);
  if (downHosts.size > maxDownHosts) return errors[0];
  const isOnDownHost = (error: Error) => error instanceof StepFailed && downHosts.has(error.failed.host);
  return errors.find((error) => !isOnDownHost(error));
}

function listFailedHosts(failures: readonly StepFailed[]): string[] {
  return failures.map(({ failed }) => failed.host);
}
