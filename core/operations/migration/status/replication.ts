/**
 * Measures how far the destination of an unfinished live move is behind, from outside the move's process. Changes nothing.
 *
 * The measurement compares the logs of both ensembles. So it also reveals two obstacles, after which replication cannot continue: the
 * destination has diverged, or the donor has purged the transactions that the destination needs next.
 */
import { ask } from "../../../engine/ask";
import type { MigrationError } from "../../../engine/errors";
import { isPastPointOfNoReturn } from "../../../engine/execute";
import { getOppositeSide, type ActiveSide, type Move } from "../../../engine/operation";
import type { MigrationContext } from "../../../migration/state/context";
import type { OperationRun } from "../../../migration/state/operation-run";
import { isDivergence } from "../../../zookeeper/relay/diverged";
import { measureLag } from "../../../zookeeper/relay/measure-lag";
import { logGapProblem } from "../../../zookeeper/relay/zxid-sequence";
import { replicate } from "../../../zookeeper/steps/cutover/replicate";
import { seed } from "../../../zookeeper/steps/seed/seed";

export type Lag =
  /** The destination has not caught up once yet, or the move is past its point of no return. */
  | { readonly state: "not replicating" }
  | { readonly state: "measured"; readonly transactions: number }
  | { readonly state: "failed"; readonly error: MigrationError };

interface Replication {
  readonly lag: Lag;
  /** Why replication cannot continue, as a clause. Absent if no obstacle was seen. */
  readonly obstacle?: string;
}

/** @param options.isRunning whether the move's relay is running now */
export async function observeReplication(
  { runtime }: MigrationContext,
  run: OperationRun<Move>,
  { isRunning }: { readonly isRunning: boolean },
): Promise<Replication> {
  const seeded = seed.findResult(run);
  const hasCaughtUp = hasEverCaughtUp(run);
  if (!seeded || !hasCaughtUp || isPastPointOfNoReturn(run)) return { lag: { state: "not replicating" } };

  const { to } = run.plan.operation;
  const ensembles = { from: runtime.ensemble(getOppositeSide(to)), to: runtime.ensemble(to) };
  // A running relay is reading the donor's logs, and would notice a gap itself.
  const answer = await ask(measureLag(ensembles, BigInt(seeded.lastZxid), { probesDonorLogs: !isRunning }));
  if (answer.state === "known") return { lag: { state: "measured", transactions: answer.value } };
  return { lag: { state: "failed", error: answer.error }, obstacle: describeObstacle(answer.error, to) };
}

function hasEverCaughtUp(run: OperationRun<Move>): boolean {
  // `run.results` drops a step's result when the step is undone or the run starts over. `run.found` keeps it.
  const lastResultOfEveryStep = run.found;
  return replicate.findResult({ results: lastResultOfEveryStep }) !== undefined;
}

/** @returns undefined if the measurement has failed for another reason, such as a host that is down */
function describeObstacle(error: MigrationError, to: ActiveSide): string | undefined {
  const from = getOppositeSide(to);
  if (isDivergence(error))
    return `the ${to} has changes that the ${from} lacks, such as sessions that expired while nothing replicated`;
  if (error.problems.some(logGapProblem.matches))
    return `the ${from} no longer has the logs that replication needs`;
  return undefined;
}
