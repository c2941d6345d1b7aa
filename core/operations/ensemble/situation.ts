/**
 * Where a managed ensemble stands in its migration, its _situation_: installed, migrated, rolled back, finalized, and so on. It is
 * read from the journals on the ensemble's own hosts, and decides which changes are allowed. Changes nothing.
 */
import { findReachable } from "../../host/reachable";
import { getMigrationDirectory } from "../../journal/state-directory";
import { readFinalizedIds } from "../../migration/discovery/finalized-marks";
import { hasStoppedSource } from "../../migration/inputs/route";
import { findMigrationsOfEnsemble, type FoundMigration } from "../../migration/ownership/found-migrations";
import { isMigrationOver } from "../../migration/ownership/other-migrations";
import { isSourceOf } from "../../migration/ownership/recorded-ensembles";
import { readHistory, type History } from "../../migration/state/history";
import { FINALIZED, readSituation, type Situation } from "../../migration/state/situation";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { hasServingQuorum } from "../../zookeeper/server/quorum";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { withQuickEnsembleRuntime } from "./members";

/** Reads the state of an ensemble's stack from the ensemble's own hosts. */
export async function observeSituation(runtime: RuntimeContext): Promise<Situation> {
  return findSituation(
    runtime.installed(),
    await findMigrationsOfEnsemble(runtime, runtime.installed(), runtime.hostNames),
    await readFinalizedIds(runtime),
  );
}

/**
 * An ensemble may be the target of one migration and the source of the next. The one that is not over decides.
 * @param finalizedIds the migrations that have left the marker of finalizing on the hosts
 */
export function findSituation(
  args: EnsembleArgs,
  migrations: readonly FoundMigration[],
  finalizedIds: readonly string[],
): Situation {
  // A journal may lack the end of its migration, if its host was down then. The marker records that end too, so a
  // marked migration is over whatever its journal says.
  const finalizedFolders = finalizedIds.map(getMigrationDirectory);
  const unmarked = migrations.filter(({ folder }) => !finalizedFolders.includes(folder));
  const open = unmarked.find((migration) => !isMigrationOver(migration));
  if (open) return readSituationOf(args, open);
  if (finalizedIds.length > 0) return FINALIZED;
  const unfinalized = unmarked.find(({ history }) => !history.finalized);
  return readSituation(unfinalized?.history ?? readHistory([]));
}

/** The migration that leaves an ensemble is usually in another stack, which a refusal must name. */
export function readSituationOf(args: EnsembleArgs, migration: FoundMigration): Situation {
  const situation = readSituation(migration.history);
  return isSourceOf(migration, args) ? { ...situation, migratingStack: migration.stack } : situation;
}

export async function isFinalized(runtime: RuntimeContext): Promise<boolean> {
  return (await readFinalizedIds(runtime)).length > 0;
}

/**
 * Whether `active: source` leaves a migration of this ensemble with a rollback to do, and that rollback can go ahead
 * without this ensemble being repaired first. A move of some subtrees is rolled back through a ZooKeeper client, so it
 * can only while a quorum serves. If no host answers, a rollback is presumed.
 */
export function isRollbackDue(args: EnsembleArgs): Promise<boolean> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    const reachable = await findReachable(runtime.hostNames.map((name) => runtime.host(name)));
    if (reachable.size === 0) return true;
    const migrations = await findMigrationsOfEnsemble(runtime, args, [...reachable]);
    const history = migrations.map((migration) => migration.history).find(hasRollbackWork);
    if (!history) return false;
    const needsNoQuorum = history.active === "source" || hasStoppedSource(history);
    return needsNoQuorum || hasServingQuorum(runtime.ensemble("target"));
  });
}

function hasRollbackWork(history: History): boolean {
  if (history.finalized) return false;
  return !history.isSettledOn("source") || history.consumersLeftOnTarget.length > 0;
}

/** Whether the migration is not finalized yet, and a quorum serves, so that finalizing needs no repair here. */
export function isReadyToFinalize(args: EnsembleArgs): Promise<boolean> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    if (await isFinalized(runtime)) return false;
    return hasServingQuorum(runtime.ensemble("target"));
  });
}
