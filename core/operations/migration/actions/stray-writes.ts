/**
 * Saves what a consumer has written to the wrong ensemble, before a new move overwrites that ensemble. For example:
 *
 * 1. A partial move takes a consumer's znodes to the target. It stops the consumer, and leaves the source running.
 * 2. Before the consumer is repointed, its host reboots. The consumer starts with its old configuration, and writes to the source.
 * 3. The operator asks for a rollback, which would replace those writes with the target's older znodes.
 *
 * A repointing copies such writes to the active side. So the consumer's repointing is finished first, although the new move reverses it.
 */
import type { ActiveSide } from "../../../engine/operation";
import { mayHaveWritten } from "../../../migration/declared-consumers";
import { requestsWholeEnsemble } from "../../../migration/inputs/route";
import type { MigrationSession } from "../../../migration/session/open";
import type { MigrationContext } from "../../../migration/state/context";
import { isRepointed } from "../../../migration/state/state-table";
import { repointConsumer } from "../../repoint/repoint";

/**
 * @param abandonedSide the side that the last move has left, and that the new move will overwrite
 * @returns the context, read again if a consumer was repointed
 */
export async function rescueStrayWrites(
  session: MigrationSession,
  context: MigrationContext,
  abandonedSide: ActiveSide,
): Promise<MigrationContext> {
  const { args, history } = context;
  // A whole-ensemble move stops the abandoned side, so no consumer can write there.
  if (requestsWholeEnsemble(args)) return context;

  const argsOfLastMove = { ...args, active: history.active };
  let hasRepointed = false;
  for (const consumer of args.consumers) {
    if (isRepointed(history.getConsumerState(consumer.name))) continue;
    if (!(await mayHaveWritten(context, consumer, abandonedSide))) continue;
    session.progress.log(
      `${consumer.name} was started on the ${abandonedSide} after the last move: that move is finished first, so that nothing it wrote is lost`,
    );
    await repointConsumer(session, { consumer, migration: argsOfLastMove, to: history.active });
    hasRepointed = true;
  }
  return hasRepointed ? session.readContext() : context;
}
