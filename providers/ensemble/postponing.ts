/**
 * Decides when the work on a `ZooKeeperEnsemble` waits for its migration.
 *
 * A migration depends on its ensembles, so Pulumi updates the ensembles first, and stops if one of them fails. A broken
 * ensemble would thus block the very rollback that gets away from it. Postponed work counts as a success, so that Pulumi
 * goes on to the migration. A later `pulumi up` does the work.
 *
 * | function                     | asked by                  | about                                              |
 * | ---------------------------- | ------------------------- | -------------------------------------------------- |
 * | `yieldsToMigration`          | `check`, `diff`, `update` | any work, before it is reviewed                    |
 * | `mayPostponeUnfinishedWork`  | `check`                   | an interrupted change that the review has refused  |
 * | `findReasonToPostponeRepair` | `diff`, `update`          | a repair that the review has refused               |
 * | `adoptsWithoutRepair`        | `check`, `create`         | a new resource whose ensemble is installed already |
 *
 * The _origin_ of a rollback is the migration's target, and its _destination_ is the migration's source.
 */
import { listHostNames } from "../../core/arguments/hosts";
import { ask } from "../../core/engine/ask";
import type { Problem } from "../../core/engine/errors";
import { changeDuringMove } from "../../core/migration/state/operation-refusals";
import { discoverRoster } from "../../core/operations/ensemble/discover-roster";
import { restartUnfinishedProblem } from "../../core/operations/ensemble/majority-loss";
import {
  canRollBackWithoutRepair,
  isReadyToFinalize,
  isVersionConfigured,
} from "../../core/operations/ensemble/migration-readiness";
import { getVersion, type EnsembleArgs } from "../../core/zookeeper/config/args";
import {
  differsOnHosts,
  discoverArgs,
  haveMembersChanged,
  wasInstalled,
  type Change,
  type EnsembleResource,
} from "./change";
import { isRollbackDestination, isRollbackOrigin, isTargetOfOpenMigration } from "./migration-role";

export const POSTPONED_MESSAGE =
  "postponed: the ensemble is not changed or repaired before a rollback or finalizing. Run pulumi up again afterwards";

/** Whether the migration's rollback or finalizing goes first. Neither needs more than a quorum of this ensemble. */
export async function yieldsToMigration(change: Change): Promise<boolean> {
  if (!doArgumentsAllowYielding(change)) return false;
  return isRollbackOrFinalizingDue(await discoverArgs(change.desired), change.desired);
}

/** The half of {@link yieldsToMigration} that contacts no host. */
export function doArgumentsAllowYielding(change: Change): boolean {
  const { old, desired } = change;
  const asksForRollbackOrFinalizing = desired.activeSide === "source" || desired.finalizes === true;
  if (!asksForRollbackOrFinalizing) return false;
  if (!wasInstalled(old)) return false;
  // The migration finds the servers through the new arguments, so a change of the release or the members cannot wait.
  const oldVersion = old.args && getVersion(old.args);
  const desiredVersion = desired.args && getVersion(desired.args);
  return oldVersion === desiredVersion && !haveMembersChanged(change);
}

/** Whether the hosts show that the rollback or the finalizing that the program asks for has yet to run, and can run. */
async function isRollbackOrFinalizingDue(args: EnsembleArgs, desired: EnsembleResource): Promise<boolean> {
  if (desired.activeSide === "source") return canRollBackWithoutRepair(args);
  return desired.finalizes === true && isReadyToFinalize(args);
}

/**
 * Whether an interrupted change that cannot continue is postponed instead of refused, so that it blocks no migration.
 * @param problems why the change cannot continue
 */
export function mayPostponeUnfinishedWork(change: Change, problems: readonly Problem[]): boolean {
  // The user has edited the arguments, so the problems concern a new change.
  if (differsOnHosts(change)) return false;
  const isOpenTarget = isTargetOfOpenMigration(change.desired);
  // An interrupted restart on older data has left every server stopped. The update must not report success then, unless
  // it rolls back away from this ensemble.
  const areAllServersStopped = problems.some(restartUnfinishedProblem.matches);
  if (areAllServersStopped) return isOpenTarget && isRollbackOrigin(change);
  return isOpenTarget || isRollbackDestination(change);
}

/**
 * @param problems why the repair is impossible
 * @returns the reason to show to the operator, or undefined if the repair is refused instead
 */
export function findReasonToPostponeRepair(change: Change, problems: readonly Problem[]): string | undefined {
  const areArgumentsUnchanged = !differsOnHosts(change);
  // The only obstacle is an unfinished move, and only the migration can resume or undo that move. If the ensemble failed
  // here, Pulumi would never reach the migration.
  if (areArgumentsUnchanged && problems.every(changeDuringMove.matches)) return "a move is unfinished";

  const blocksRollbackToHere =
    isRollbackDestination(change) && areArgumentsUnchanged && wasInstalled(change.old);
  // The caller has asked `yieldsToMigration`, which has found no rollback that can run without this repair. The repair is
  // impossible, though, so the migration is still given its chance.
  const blocksRollbackFromHere = isRollbackOrigin(change) && doArgumentsAllowYielding(change);
  if (blocksRollbackToHere || blocksRollbackFromHere) return "the source is to be active";
  return undefined;
}

/**
 * Whether a new resource only takes over its ensemble, and leaves any repair for later. That is the case after the loss
 * of Pulumi's state, if a rollback or finalizing is due, and the ensemble is installed with exactly the version and the
 * members that the arguments name.
 */
export async function adoptsWithoutRepair(args: EnsembleArgs, desired: EnsembleResource): Promise<boolean> {
  const { hosts, installedIds = {} } = args;
  const isEveryHostInstalled = listHostNames(hosts).every((name) => name in installedIds);
  if (!isEveryHostInstalled) return false;
  if (!(await isRollbackOrFinalizingDue(args, desired))) return false;
  if (!(await isVersionConfigured(args))) return false;
  // The roster is the list of members that the hosts know of. None of them may be missing from `hosts`.
  const roster = await ask(discoverRoster(args));
  return roster.state === "known" && listHostNames(roster.value.args.hosts).every((name) => name in hosts);
}
