/**
 * The part that a `ZooKeeperEnsemble` plays in the migrations of its program. An ensemble can be the target of one
 * migration and the source of the next. The program reports both in the ensemble's inputs:
 *
 * - `activeSide` and `finalizes` are the `active` and `finalized` of the migration to this ensemble.
 * - `isActiveSource` is set if a migration from this ensemble has `active: source`.
 *
 * These functions say only what the program asks for. Whether a rollback has any work left is known only to the hosts.
 */
import { wasInstalled, type Change, type EnsembleResource } from "./change";

export function isMigrationTarget({ activeSide }: EnsembleResource): boolean {
  return activeSide !== undefined;
}

export function isTargetOfOpenMigration(resource: EnsembleResource): boolean {
  return isMigrationTarget(resource) && !resource.finalizes;
}

/** Whether the program asks for a rollback away from this ensemble, which only an installed ensemble can need. */
export function asksForRollbackFromHere({ old, desired }: Change): boolean {
  return desired.activeSide === "source" && wasInstalled(old);
}

/** Whether the program asks for a rollback to this ensemble. */
export function asksForRollbackToHere({ desired }: Change): boolean {
  return desired.isActiveSource === true;
}
