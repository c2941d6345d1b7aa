/**
 * A migration records the last zxid that its target is known to have acknowledged, the _baseline_. If the ensemble later falls behind
 * that zxid, it has lost writes, and `status` reports that. The operator may accept the loss with `acceptLoss`. The update then records
 * the ensemble's present zxid as the new baseline, so that `status` no longer reports this loss, but would report another.
 */
import type { Loss } from "../../engine/consent";
import type { Run } from "../../engine/journal";
import type { Session } from "../../migration/session/session";
import { recordBaseline } from "../../migration/verification/record-baseline";
import { areWritesMissing } from "../../zookeeper/observation/missing-writes";
import type { ServerStatus } from "../../zookeeper/server/ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { checkMigratedData } from "./migrated-data";
import { findOpenMigrationToHere, readRecordedMigrations } from "./recorded-migrations";

/**
 * Records a new baseline, if writes are missing and the operator has accepted that.
 * @param members the members that run
 * @param earlierRuns the journal before the round that has just ended
 */
export async function recordAcceptedLoss(
  session: Session,
  members: readonly string[],
  earlierRuns: readonly Run[],
): Promise<void> {
  const { runtime } = session;
  const statuses = await runtime.ensemble("target").selectServers(members).status({ quick: true });
  const missingWrites = await findMissingWrites(runtime, statuses, earlierRuns);
  if (!missingWrites) return;
  // If the operator has just accepted, for example, that the ensemble starts empty, the migration's data needs no second token.
  const hasAcceptedOtherLoss = runtime.consent.listAccepted().length > 0;
  if (hasAcceptedOtherLoss || runtime.consent.accepts(missingWrites))
    await recordBaseline(session, "target", statuses);
}

/** Returns the loss to accept if the ensemble serves without the data that a migration has brought to it. */
async function findMissingWrites(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
  earlierRuns: readonly Run[],
): Promise<Loss | undefined> {
  const migrations = await readRecordedMigrations(runtime);
  const migration = findOpenMigrationToHere(runtime, migrations) ?? migrations.finalized;
  const { problems, describeLoss } = await checkMigratedData(runtime, statuses, migration);
  return problems.some(areWritesMissing) ? describeLoss(earlierRuns) : undefined;
}
