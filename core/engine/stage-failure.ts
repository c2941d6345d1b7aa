/**
 * Decides whether the failed steps of a stage fail the run. By default any failure does, but two kinds of stage can do without
 * some hosts, whose steps `run-stage.ts` then defers:
 *
 * - A stage with `maxDownHosts` tolerates only hosts that are down.
 * - A stage with a `quorum` tolerates hosts that are _unreachable_, _broken_ (reachable, but the step fails there) or _skipped_
 *   (not tried, because an earlier step on them was deferred). Enough hosts must succeed, and not too many may be broken.
 */
import { filterConcurrently } from "./concurrently";
import { HostUnreachable, MigrationError } from "./errors";
import type { PlanPass } from "./execution";
import type { Stage, StageQuorum } from "./step";
import { StepFailed } from "./step-errors";

type PassHistory = Pick<PlanPass<unknown>, "deferredHosts" | "toleratedFailures" | "isHostDown">;

/**
 * @param failures the errors of the stage's steps. Those that are no {@link StepFailed} are never tolerated.
 * @returns the error that ends the run, or undefined if the run can go on
 */
export async function findFatalFailure(
  pass: PassHistory,
  stage: Stage,
  failures: readonly Error[],
): Promise<Error | undefined> {
  const { quorum, maxDownHosts } = stage;
  if (quorum) return checkQuorumStage(pass, { ...stage, quorum }, failures);
  if (maxDownHosts !== undefined) return checkDownHostLimit(pass, maxDownHosts, failures);
  return failures[0];
}

function checkQuorumStage(
  { deferredHosts, toleratedFailures }: PassHistory,
  { steps, quorum }: Stage & { readonly quorum: StageQuorum },
  failures: readonly Error[],
): Error | undefined {
  const unexpectedError = failures.find((error) => !(error instanceof StepFailed));
  if (unexpectedError) return unexpectedError;

  const skippedHosts = steps.map(({ host }) => host).filter((host) => deferredHosts.has(host));
  const shortfall: Shortfall = {
    failures: failures.filter((error) => error instanceof StepFailed),
    skippedHosts,
    reasonsForSkipping: toleratedFailures.filter(({ failed }) => skippedHosts.includes(failed.host)),
  };
  return checkBrokenHostLimit(quorum, shortfall) ?? checkEnoughSucceeded(quorum, shortfall);
}

/** The hosts that have not done a stage's work. */
interface Shortfall {
  /** The failures in this stage, on unreachable and on broken hosts. */
  readonly failures: readonly StepFailed[];
  readonly skippedHosts: readonly string[];
  /** The earlier failures of the skipped hosts. A resumed run lacks those from before its interruption. */
  readonly reasonsForSkipping: readonly StepFailed[];
}

/**
 * Once any host is known to be broken, the broken and the skipped hosts together may be at most `maxBroken`. Every skipped host
 * counts, because a resumed run no longer knows whether it was skipped as broken or as unreachable. With `maxBroken: 1`:
 *
 * | zk1                    | zk2         | the limit is |
 * | ---------------------- | ----------- | ------------ |
 * | unreachable            | broken      | kept         |
 * | skipped as unreachable | broken      | exceeded     |
 * | skipped as unreachable | unreachable | not applied  |
 *
 * @returns the failure of the first broken host, if the limit is exceeded
 */
function checkBrokenHostLimit(
  { maxBroken }: StageQuorum,
  { failures, skippedHosts, reasonsForSkipping }: Shortfall,
): StepFailed | undefined {
  const brokenHostFailures = [...failures, ...reasonsForSkipping].filter(isHostBroken);
  if (brokenHostFailures.length === 0) return undefined;
  const brokenOrSkipped = new Set([...listFailedHosts(brokenHostFailures), ...skippedHosts]);
  return brokenOrSkipped.size > (maxBroken ?? Infinity) ? brokenHostFailures[0] : undefined;
}

function isHostBroken({ cause, failed }: StepFailed): boolean {
  // A step may also contact other hosts. If one of those does not answer, the step's own host is still reachable.
  const isOwnHostUnreachable = cause instanceof HostUnreachable && cause.host === failed.host;
  return !isOwnHostUnreachable;
}

/** @returns an error if fewer than `needs` of the quorum's hosts have succeeded */
function checkEnoughSucceeded(
  { hosts, needs }: StageQuorum,
  { failures, skippedHosts }: Shortfall,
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

/** Probes the hosts of the failed steps. `maxDownHosts` is a limit for the whole run, so earlier stages count too. */
async function checkDownHostLimit(
  { deferredHosts, isHostDown }: PassHistory,
  maxDownHosts: number,
  failures: readonly Error[],
): Promise<Error | undefined> {
  const failedHosts = listFailedHosts(failures.filter((error) => error instanceof StepFailed));
  const newlyDown = isHostDown ? await filterConcurrently(failedHosts, isHostDown) : [];
  const downHosts = new Set([...deferredHosts, ...newlyDown]);
  if (downHosts.size > maxDownHosts) return failures[0];
  const isOnDownHost = (error: Error) => error instanceof StepFailed && downHosts.has(error.failed.host);
  return failures.find((error) => !isOnDownHost(error));
}

function listFailedHosts(failures: readonly StepFailed[]): string[] {
  return failures.map(({ failed }) => failed.host);
}
