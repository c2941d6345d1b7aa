/**
 * Decides whether the deletion of a `ZooKeeperEnsemble` uninstalls an ensemble that a finalized migration has left. It does so
 * only if the ensemble is independent, which `create` and `update` store as the output `isIndependent` for `delete`.
 *
 * That the ensemble is told of no migration proves nothing. A program may pass its target as plain arguments, as every program
 * outside TypeScript does with single resources. Adopting the ensemble proves nothing either, because a
 * program that has lost its state adopts the migration too. So an ensemble becomes independent in only two ways:
 *
 * - This package's own program has no source (`standsAlone`).
 * - The program drops a migration of which the ensemble was told, and the hosts show it as finalized.
 *
 * Releases up to 0.9.0 never stored the output, and told their users that `destroy` leaves such an ensemble running. That stays true
 * until one of these happens.
 */
import { ask, assumeIfUnknown } from "../../core/engine/ask";
import type { WrittenMigration } from "../../core/migration/inputs/args";
import { getProcessState } from "../../core/migration/session/process-state";
import { isFinalizedTarget } from "../../core/operations/ensemble/remove";
import { withQuickEnsembleRuntime } from "../../core/operations/ensemble/session";
import { formatEnsembleConnectString } from "../../core/zookeeper/config/args";
import {
  discoverArgs,
  isMigrationTarget,
  requireValidArgs,
  type Change,
  type EnsembleResource,
} from "./change";

export const INDEPENDENCE_MESSAGE =
  "the program has no migration to this ensemble. After this update, pulumi destroy stops and uninstalls it";

/** Gives the desired resource the `isIndependent` that its outputs will have. */
export async function addIndependence(change: Change): Promise<Change> {
  // In Pulumi's state, a flag that is not set is absent.
  const isIndependent = (await decideIndependence(change)) ? true : undefined;
  return { ...change, desired: { ...change.desired, isIndependent } };
}

async function decideIndependence(change: Change): Promise<boolean> {
  const { old, desired } = change;
  if (isMigrationTarget(desired)) return false;
  if (desired.standsAlone) return true;
  if (old.isIndependent && !mayLoseIndependence(change)) return true;
  const isCandidate = isMigrationTarget(old) || old.isIndependent === true;
  return isCandidate && isKnownAsFinalizedTarget(desired);
}

/** Without an answer the ensemble does not become independent, so `destroy` keeps sparing it. */
async function isKnownAsFinalizedTarget(resource: EnsembleResource): Promise<boolean> {
  const query = async () => {
    const args = await discoverArgs(resource);
    return args.installedIds !== undefined && withQuickEnsembleRuntime(args, isFinalizedTarget);
  };
  return assumeIfUnknown(await ask(query()), false);
}

/** Whether an independent ensemble gets a migration, or passes to a user's own program, which may have one without telling it. */
export function mayLoseIndependence({ old, desired }: Change): boolean {
  if (!old.isIndependent) return false;
  return isMigrationTarget(desired) || (old.standsAlone === true && !desired.standsAlone);
}

/** Whether `diff` may have asked for an update for the sake of `isIndependent` alone. */
export function mayIndependenceChange(change: Change): boolean {
  return mayGainIndependence(change) || mayLoseIndependence(change);
}

function mayGainIndependence({ old, desired }: Change): boolean {
  if (old.isIndependent || isMigrationTarget(desired)) return false;
  return isMigrationTarget(old) || desired.standsAlone === true;
}

/** Whether an ensemble that was a migration's target becomes independent, which changes what its deletion does. */
export async function becomesIndependent(change: Change): Promise<boolean> {
  if (!mayGainIndependence(change)) return false;
  // An earlier release may have stored the resource. Only the hosts then know whether a migration has ever led to it.
  return isMigrationTarget(change.old) || isKnownAsFinalizedTarget(change.desired);
}

/**
 * Called when a finalized migration is deleted. A program that begins to pass its target as plain arguments makes the ensemble
 * independent, although it still has the migration. The same command must not uninstall the ensemble then.
 */
export function spareFinalizedTarget({ target }: WrittenMigration): void {
  for (const server of formatEnsembleConnectString(target).split(","))
    getProcessState().finalizedServers.add(server);
}

/** For `delete`. One common server suffices, because such a migration may list other members, or name them differently. */
export function isIndependent(stored: EnsembleResource): boolean {
  const servers = new Set(formatEnsembleConnectString(requireValidArgs(stored)).split(","));
  return stored.isIndependent === true && servers.isDisjointFrom(getProcessState().finalizedServers);
}
