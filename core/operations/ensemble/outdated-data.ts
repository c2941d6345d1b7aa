/** Tells from the migrations' journals whether a move has made the files of a managed ensemble out of date. Contacts no host. */
import { isAbandonedByMigration, isAbandonedByRollback } from "../../migration/ownership/abandoned-ensemble";
import type { FoundMigration } from "../../migration/ownership/found-migrations";
import { awaitsStartByMove } from "../../migration/ownership/unfinished-move";
import type { EnsembleObservation } from "./observe-hosts";

export function isDataOutdated({ wantedArgs, situation, migrations }: EnsembleObservation): boolean {
  // The ensemble was a migration's target, and the rollback has taken the data back to the source.
  const wasLeftByRollback = ({ history }: FoundMigration) => isAbandonedByRollback(wantedArgs, history);
  // The ensemble was a migration's source, and the data is on that migration's target now.
  const wasLeftByMigration = (migration: FoundMigration) => isAbandonedByMigration(wantedArgs, migration);
  // An unfinished move is replacing the ensemble's data, and will start the servers itself.
  const awaitsNewData = (migration: FoundMigration) => awaitsStartByMove(wantedArgs, migration);

  // A finished move counts only while the ensemble is still in the state that the move has led to.
  if (situation.state === "rolled back") return migrations.some(wasLeftByRollback);
  if (situation.state === "migrated")
    return migrations.some((migration) => wasLeftByMigration(migration) || awaitsNewData(migration));
  return migrations.some(awaitsNewData);
}
