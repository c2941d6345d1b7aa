/**
 * Words the pauses that `write-pause.ts` finds, so that `status`, the preview, `recover` and the last lines of a run all say the
 * same. A headline begins with `WRITES ARE PAUSED` or `WRITES MAY BE PAUSED`, and has no full stop at its end. Pure.
 */
import { userCommand } from "../../consumers/steps/command";
import type { Run } from "../../engine/journal";
import { formatOperation, type Move } from "../../engine/operation";
import { listPhaseSteps } from "../../engine/step";
import type { ConsumerStateName } from "./consumer-state";
import type { UnfinishedMove } from "./history";
import type { OperationRun } from "./operation-run";
import { CONSUMER_STATES, MOVE_STATES } from "./state-table";

const AUTO_RESTART_NOTE = "If the move has left a server stopped, its host restarts it within seconds";

/** For the consumers that an unfinished move keeps from writing. @param consumers each a name, or `the jobs of` a name */
export function formatPausedConsumers(move: UnfinishedMove, consumers: readonly string[]): string {
  const names = consumers.join(", ");
  const reason = `because the ${formatUnfinishedMove(move)}`;
  if (doAllRestartByThemselves(move.run, consumers))
    return `WRITES MAY BE PAUSED for ${names}, ${reason}. ${AUTO_RESTART_NOTE}`;
  return `WRITES ARE PAUSED: ${names} cannot write, ${reason}`;
}

/**
 * For the consumers that cannot write until they are repointed after a finished move.
 * @param states the states of those consumers
 */
export function formatAwaitedRepointing(
  move: OperationRun<Move>,
  consumers: readonly string[],
  states: readonly ConsumerStateName[],
): string {
  const reason = `the data is on the ${move.plan.operation.to}, and ${consumers.join(", ")} is not repointed to it yet ${formatStateLabel(...states)}`;
  if (doAllRestartByThemselves(move, consumers))
    return `WRITES MAY BE PAUSED: ${reason}. ${AUTO_RESTART_NOTE}`;
  const isCertain = states.some((state) => CONSUMER_STATES[state].writes === "paused");
  return `WRITES ${isCertain ? "ARE" : "MAY BE"} PAUSED: ${reason}`;
}

/** For an unfinished move that has made ZooKeeper unavailable. */
export function formatUnavailableServers(move: UnfinishedMove): string {
  return `WRITES ARE PAUSED: everything that uses ZooKeeper cannot write, because the ${formatUnfinishedMove(move)}`;
}

/** For an unfinished cutover that may have frozen the servers. Adds what the hosts do about that by themselves, if anything. */
export function formatFrozenServers(move: UnfinishedMove): string {
  const headline = `WRITES MAY BE PAUSED, because the ${formatUnfinishedMove(move)}`;
  const { hostsAlone } = MOVE_STATES[move.state];
  return hostsAlone === undefined ? headline : `${headline}. ${hostsAlone}`;
}

/** Formats as `move to the target is half done (state: armed)`. */
export function formatUnfinishedMove({ run, state }: UnfinishedMove): string {
  return `${formatOperation(run.plan.operation)} is half done ${formatStateLabel(state)}`;
}

/** Formats as `(state: armed)`, which the operator can look up in the documents. */
export function formatStateLabel(...states: readonly string[]): string {
  return `(state: ${[...new Set(states)].join(", ")})`;
}

/**
 * Whether the pause ends without this program for all these consumers. A move can stop Pegasus's meta servers in such a way that
 * their hosts start them again if this program dies. That does not help if the move has also run a user's command that pauses
 * the writers, because only this program resumes those.
 */
function doAllRestartByThemselves(move: Run, consumers: readonly string[]): boolean {
  const fenceSteps = listPhaseSteps(move.plan, "fence");
  return consumers.every((name) => {
    const steps = fenceSteps.filter(({ params }) => params["consumer"] === name);
    const pausesWriters = steps.some(({ kind }) => kind === userCommand.kind);
    return steps.some(({ restartsByItself }) => restartsByItself) && !pausesWriters;
  });
}
