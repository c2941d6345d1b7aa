/**
 * Where a managed ensemble stands in its migration, its _situation_: installed, migrated, rolled back, finalized, and so on. The
 * situation decides which changes are allowed. Changes nothing.
 *
 * It is read from the ensemble's own hosts, which have the journal of each migration to or from the ensemble. Finalizing also leaves
 * a _marker_ file on the target's hosts. The marker overrules the journal, whose host may have been down at the end of the migration.
 */
import { getMigrationDirectory } from "../../journal/state-directory";
import { readFinalizedIds } from "../../migration/discovery/finalized-marks";
import {
  findMigrationsOfEnsemble,
  isMigrationOver,
  type FoundMigration,
} from "../../migration/ownership/found-migrations";
import { isSourceOf } from "../../migration/ownership/recorded-ensembles";
import { readHistory } from "../../migration/state/history";
import { FINALIZED, readSituation, type Situation } from "../../migration/state/situation";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";

export async function observeSituation(runtime: RuntimeContext): Promise<Situation> {
  const args = runtime.installed();
  const migrations = await findMigrationsOfEnsemble(runtime, args, runtime.hostNames);
  const finalizedIds = await readFinalizedIds(runtime);
  return findSituation(args, migrations, finalizedIds);
}

/**
 * An ensemble may be the target of one migration and the source of the next. The first case that applies decides:
 * 1. A migration is in progress: it is neither finalized, nor back on its source without a standby.
 * 2. A marker shows a finalized migration to this ensemble.
 * 3. A migration is back on its source, because it was rolled back or undone.
 * 4. Otherwise the ensemble is only installed.
 *
 * @param finalizedIds the migrations whose markers are on the hosts
 */
export function findSituation(
  args: EnsembleArgs,
  migrations: readonly FoundMigration[],
  finalizedIds: readonly string[],
): Situation {
  const foldersWithMarker = finalizedIds.map(getMigrationDirectory);
  const unfinalized = migrations.filter(
    ({ folder, history }) => !foldersWithMarker.includes(folder) && !history.finalized,
  );

  const inProgress = unfinalized.find((migration) => !isMigrationOver(migration));
  if (inProgress) return readSituationOf(args, inProgress);
  if (finalizedIds.length > 0) return FINALIZED;
  const [backOnSource] = unfinalized;
  if (backOnSource) return readSituation(backOnSource.history);
  return readSituation(readHistory([]));
}

/**
 * Returns the situation of a migration in progress. If that migration leads away from the ensemble, it is usually in another stack,
 * so the result also names the stack, for the refusals that send the operator there.
 */
export function readSituationOf(args: EnsembleArgs, migration: FoundMigration): Situation {
  const situation = readSituation(migration.history);
  return isSourceOf(migration, args) ? { ...situation, migratingStack: migration.stack } : situation;
}

export async function isFinalized(runtime: RuntimeContext): Promise<boolean> {
  return (await readFinalizedIds(runtime)).length > 0;
}
