/**
 * Finds the migrations that may have copied data to the target. `target-data.ts` lets a new move replace such copies,
 * and nothing else.
 *
 * Besides this migration, others may count. For example, the same target may have served for a trial with a different
 * source. That trial is another migration, which has left a journal of its own on the target's hosts.
 */
import type { Run } from "../../../engine/journal";
import { listSteps, type Plan } from "../../../engine/step";
import { getMigrationDirectory } from "../../../journal/state-directory";
import { isManaged } from "../../../zookeeper/config/target";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { awaitQuorum } from "../../../zookeeper/steps/service/await-quorum";
import { start } from "../../../zookeeper/steps/service/start";
import { findMigrationsOfEnsemble } from "../../ownership/found-migrations";
import type { MigrationContext } from "../../state/context";
import type { History } from "../../state/history";
import { renameStepHosts } from "../../state/recorded-members";

/**
 * Returns the history of this migration, and of other migrations to the target's hosts that are back on their source.
 */
export async function findHistoriesOfTarget({
  runtime,
  args,
  history,
}: MigrationContext): Promise<History[]> {
  // Other migrations do not count for an existing target: whatever they have left there belongs to its owner by now.
  if (!isManaged(args.target)) return [history];
  const { hosts } = args.target;
  const isMoveToTheseHosts = (run: Run) =>
    isMoveToTarget(run) &&
    listDestinationHosts(run.plan, runtime.ensemble("target")).some((host) => host in hosts);
  const migrations = await findMigrationsOfEnsemble(runtime, args.target);
  const otherHistories = migrations
    .filter(({ folder }) => folder !== getMigrationDirectory(runtime.migration))
    .map((migration) => migration.history)
    .filter((other) => other.isSettledOn("source") && other.runs.some(isMoveToTheseHosts));
  return [history, ...otherHistories];
}

export function isMoveToTarget({ plan: { operation } }: Run): boolean {
  return operation.kind === "move" && operation.to === "target";
}

/**
 * A move shows its destination in the hosts on which it starts servers, or waits for them to form a quorum. The hosts
 * may have been renamed since, so the result has the names that they have in `target` now.
 */
function listDestinationHosts(plan: Plan, target: Ensemble): string[] {
  const steps = renameStepHosts(plan, listSteps(plan), target.servers);
  return steps.filter(({ kind }) => kind === awaitQuorum.kind || kind === start.kind).map(({ host }) => host);
}
