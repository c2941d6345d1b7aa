/**
 * Pulumi updates a migration's target before the migration itself, so a repair of the target that fails would block a rollback or
 * a finalization. The ensemble's provider asks here whether that work is due and can do without the repair. Changes nothing.
 */
import { askEach, listEvidence, RETHROW_FAILED } from "../../engine/ask";
import { findReachable } from "../../host/reachable";
import { hasStoppedSource } from "../../migration/inputs/route";
import { findMigrationsOfEnsemble } from "../../migration/ownership/found-migrations";
import type { History } from "../../migration/state/history";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { hasServingQuorum } from "../../zookeeper/server/quorum";
import { inspectInstallation } from "../../zookeeper/steps/install/installation";
import { withQuickEnsembleRuntime } from "./ensemble-runtime";
import { isFinalized } from "./situation";

/** For a stack with `active: source`: whether a rollback has work left, and can do it with the target as it is. */
export function canRollBackWithoutRepair(args: EnsembleArgs): Promise<boolean> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    const reachable = await findReachable(runtime.hostNames.map((name) => runtime.host(name)));
    // Without any host there is no journal to read. A dead target cannot be repaired either, and may be the reason for the rollback.
    if (reachable.size === 0) return true;

    const migrations = await findMigrationsOfEnsemble(runtime, args, [...reachable]);
    const history = migrations.map((migration) => migration.history).find(hasRollbackWork);
    if (!history) return false;

    const isDataAlreadyBack = history.active === "source";
    if (isDataAlreadyBack) return true;
    // The rollback of a whole ensemble can copy the target's files. That of some subtrees reads them as a client, from a quorum.
    const wasWholeEnsembleMove = hasStoppedSource(history);
    return wasWholeEnsembleMove || hasServingQuorum(runtime.ensemble("target"));
  });
}

/** Whether the data or a consumer has yet to return to the source. */
function hasRollbackWork(history: History): boolean {
  if (history.finalized) return false;
  return !history.isSettledOn("source") || history.consumersLeftOnTarget.length > 0;
}

/** For a stack with `finalized: true`: whether the migration is not finalized yet, and a quorum of the target serves. */
export function isReadyToFinalize(args: EnsembleArgs): Promise<boolean> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    if (await isFinalized(runtime)) return false;
    return hasServingQuorum(runtime.ensemble("target"));
  });
}

/** Whether a reachable member is already configured to run the wanted release, so that doing without the repair skips no upgrade. */
export function isVersionConfigured(args: EnsembleArgs): Promise<boolean> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    const inspect = (name: string) => inspectInstallation(runtime.host(name), args);
    const installations = await askEach(runtime.hostNames, inspect, RETHROW_FAILED);
    // `versions` lists the most recently configured release first.
    return listEvidence(installations).some(({ versions }) => versions[0] === args.version);
  });
}
