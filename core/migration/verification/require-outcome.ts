/**
 * The last step of a migration, a rollback, an undo or a finalization, while the operation still holds the lock. It verifies the
 * outcome on the hosts (`verification.ts`), tells the operator what was observed, and fails if a finding is critical.
 */
import { runOrSkip } from "../../engine/ask";
import type { Progress } from "../../engine/progress";
import type { MigrationSession } from "../session/open";
import { hasDisconnectedConsumer, type MigrationContext } from "../state/context";
import { logFindingsOrThrow } from "./log-findings";
import { reportReconnectedClients } from "./reconnected-clients";
import {
  isTreeCopyBaselineDue,
  recordAcceptedMissingWrites,
  recordBaseline,
  recordVerification,
} from "./record-baseline";
import { verifyMigration, type Verification } from "./verification";

/**
 * @param failure the error that made the operation undo its move, if there was one
 * @throws MigrationError `outcome-not-verified` if a finding is critical
 */
export async function requireOutcomeVerified(session: MigrationSession, failure?: Error): Promise<void> {
  if (failure) return verifyUndoneMove(session, failure);
  return verifySuccess(session);
}

async function verifyUndoneMove(session: MigrationSession, failure: Error): Promise<void> {
  const context = await session.readContext();
  if (hasNeverRun(context)) return;
  const { progress } = session;
  const verification = await verifyAndReport(context, progress, `${failure.message}\nThe move was undone.`);
  // The operator must see why the move has failed, and not why the journal has.
  await runOrSkip("recording the outcome", recordVerification(session, verification), (line) =>
    progress.log(line),
  );
}

async function verifySuccess(session: MigrationSession): Promise<void> {
  // A loss that the operator accepts is recorded first, so that the verification does not fail because of that loss.
  if (session.args.acceptLoss) await recordAcceptedMissingWrites(session);
  const context = await session.readContext();
  if (hasNeverRun(context)) return;

  const verification = await verifyAndReport(context, session.progress);
  const { side, open } = verification;
  await reportReconnectedClients(session, context.history);
  if (side === "target" && isTreeCopyBaselineDue(context)) await recordBaseline(session, side, open);
  await recordVerification(session, verification);
}

/** A migration without runs has changed nothing, so it has no outcome to verify. */
function hasNeverRun({ history }: MigrationContext): boolean {
  return history.runs.length === 0;
}

/** @param preamble the first lines of the error, if a finding is critical */
async function verifyAndReport(
  context: MigrationContext,
  progress: Progress,
  preamble?: string,
): Promise<Verification> {
  const verification = await verifyMigration(context, { isEndOfOperation: true });
  logFindingsOrThrow(progress, verification, preamble);
  if (!hasDisconnectedConsumer(context))
    progress.writes?.({
      state: "verified",
      subject: `the ${verification.side} accepts writes`,
      at: new Date(),
    });
  return verification;
}
