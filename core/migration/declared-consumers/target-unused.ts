/**
 * Asks the hosts the one question that `state/move-method.ts` cannot answer from the journal: whether a rollback may simply undo a
 * partial move, instead of copying the data back.
 */
import { filterConcurrently } from "../../engine/concurrently";
import type { MigrationContext } from "../state/context";
import { mayHaveWritten } from "./observe";

/**
 * Whether no consumer has used the target since a partial move. The target also serves other clients, so only the declared
 * consumers count, none of which was repointed. Without a consumer, nothing shows that the copy is unused.
 */
export async function isTargetUnused(context: MigrationContext): Promise<boolean> {
  const { consumers } = context.args;
  if (consumers.length === 0) return false;
  const writers = await filterConcurrently(consumers, (consumer) =>
    mayHaveWritten(context, consumer, "target"),
  );
  return writers.length === 0;
}
