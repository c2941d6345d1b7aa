/**
 * Finds the migrations whose journals are on a managed ensemble's own hosts. Pulumi's state has no migration after a failed first
 * `up`, or once `source` is removed, but these journals still tell what was moved. Changes nothing.
 */
import { getMigrationDirectory } from "../../journal/state-directory";
import { readFinalizedIds } from "../../migration/discovery/finalized-marks";
import { findMigrationsOfEnsemble, type FoundMigration } from "../../migration/ownership/found-migrations";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { hasMovedDataTo } from "./migrated-data";

export interface RecordedMigrations {
  /** The migrations that are not finalized. Each may lead to this ensemble, or away from it. */
  readonly open: readonly FoundMigration[];
  /** The finalized migration to this ensemble. Finalizing leaves a marker file on the target's hosts, which identifies it. */
  readonly finalized: FoundMigration | undefined;
}

export async function readRecordedMigrations(runtime: RuntimeContext): Promise<RecordedMigrations> {
  const [migrations, finalizedIds] = await Promise.all([
    findMigrationsOfEnsemble(runtime, runtime.installed(), runtime.hostNames),
    readFinalizedIds(runtime),
  ]);
  const foldersWithMarker = finalizedIds.map(getMigrationDirectory);
  const finalized = migrations.find(({ folder }) => foldersWithMarker.includes(folder));
  const open = migrations.filter((migration) => migration !== finalized && !migration.history.finalized);
  return { open, finalized };
}

/** Returns the open migration whose finished move has brought data to this ensemble's hosts. */
export function findOpenMigrationToHere(
  runtime: RuntimeContext,
  { open }: RecordedMigrations,
): FoundMigration | undefined {
  return open.find((migration) => hasMovedDataTo(runtime.installed(), migration));
}
