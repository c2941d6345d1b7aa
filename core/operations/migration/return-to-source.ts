/**
 * A complete rollback within one session: of the data, and of every consumer. In an ordinary `pulumi up`, each consumer's own
 * resource repoints it after the move. Two callers cannot count on that:
 * - `pulumi destroy` (`destroy.ts`), because Pulumi has deleted those resources by then.
 * - `onFailure: rollBack` (`repoint-or-roll-back.ts`), because the update is failing. Its arguments still say `active: target`.
 */
import type { MigrationSession } from "../../migration/session/open";
import { requireOutcomeVerified } from "../../migration/verification/require-outcome";
import { repointInOrder } from "../repoint/repoint-order";
import { activateSide } from "./actions/activate-side";
import { runMaintenance } from "./actions/maintenance";

/**
 * The move and the maintenance take their goal from the arguments, so those two get `active: source`. A repointing is told its side,
 * and the verification reads the side from the journal.
 */
export async function returnToSource(session: MigrationSession): Promise<void> {
  await moveDataToSource(session);
  await repointConsumersToSource(session);
  await runMaintenance(session.withArguments({ ...session.args, active: "source" }));
  await requireOutcomeVerified(session);
}

async function moveDataToSource(session: MigrationSession): Promise<void> {
  // With `finalized: true`, `activateSide` would also try to finalize the migration.
  const rollbackSession = session.withArguments({ ...session.args, active: "source", finalized: false });
  // The only effect of `destroys` is that a standby for the next migration is undone too, instead of being left waiting.
  await activateSide(rollbackSession, { destroys: true });
}

async function repointConsumersToSource(session: MigrationSession): Promise<void> {
  const { args } = session;
  for (const consumer of args.consumers) {
    // The history is read for each consumer, because `repointInOrder` may repoint other consumers along with the requested consumer.
    const history = await session.readHistory();
    if (history.getConsumerState(consumer.name) === "settled") continue;
    await repointInOrder(session, { consumer, migration: args, to: "source" });
  }
}
