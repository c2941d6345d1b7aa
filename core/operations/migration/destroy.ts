/**
 * What `pulumi destroy` does for a `ZkDataMigration`: a complete rollback. Unlike a move (`move.ts`), it also repoints the
 * consumers, because their own resources have been deleted by then.
 */
import { Refusal } from "../../engine/errors";
import { requireEditedCommandsTrusted } from "../../migration/declared-consumers";
import { deleteMigrationDiscovery } from "../../migration/discovery/saved-values";
import { omitLossTokens, type MigrationArgs } from "../../migration/inputs/args";
import { findClaimingMove, RELEASE_PLAN } from "../../migration/ownership/claims";
import { requirePausedConsumersDeclared } from "../../migration/preflight/clients/check-consumers";
import { checkNoDeferredHosts } from "../../migration/preflight/clients/deferred-hosts";
import { planFinalHandBack } from "../../migration/prepare/hand-back";
import { planForwardingRemovalForDestroy } from "../../migration/prepare/maintain-forwarding";
import { requireMovesJournaled } from "../../migration/prepare/missing-journal";
import { checkNoStaleForwarding } from "../../migration/prepare/stale-forwarding";
import { EnsembleClaimed } from "../../migration/session/claim-guard";
import type { MigrationSession } from "../../migration/session/open";
import { formatPreviousOwnerMessage } from "../../migration/session/owner";
import { requireOutcomeVerified } from "../../migration/verification/require-outcome";
import { repointInOrder } from "../repoint/repoint-order";
import { activateSide } from "./actions/activate-side";
import { runMaintenance, runPlanIfDue } from "./actions/maintenance";
import { runOperation, type OperationCaller } from "./operation";

/**
 * Brings the data to the source, releases every consumer there, ends the forwarding, frees both ensembles for other
 * migrations, and hands an existing target back to its owner.
 *
 * @returns false, and changes nothing, in two cases: another resource has taken over the migration, for example after a
 *   rename; or another migration has taken over an ensemble that this one does not claim
 * @throws Refusal `new-addresses-in-use` after the rollback, while clients still depend on the new hosts
 */
export async function rollBack(configured: MigrationArgs, caller: OperationCaller): Promise<boolean> {
  const args: MigrationArgs = { ...omitLossTokens(configured), active: "source" };
  try {
    const { result } = await runOperation(args, caller, {
      act: (session) => rollBackIfOwner(session, args),
      skipsReport: (wasOwner) => !wasOwner,
      destroys: true,
    });
    return result;
  } catch (error) {
    if (!(error instanceof EnsembleClaimed) || error.callerHasMoveToRollBack) throw error;
    caller.log(
      "no host is touched: there is nothing to roll back, and another migration uses these hosts now",
    );
    return false;
  }
}

/** Brings the data and every consumer back to the source, and verifies that. The automatic rollback of `onFailure` uses it too. */
export async function returnToSource(session: MigrationSession): Promise<void> {
  const { args } = session;
  await activateSide(session.withArguments({ ...args, active: "source", finalized: false }), {
    destroys: true,
  });
  for (const consumer of args.consumers) {
    if ((await session.readHistory()).getConsumerState(consumer.name) === "settled") continue;
    await repointInOrder(session, { consumer, migration: args, to: "source" });
  }
  await runMaintenance(session.withArguments({ ...args, active: "source" }));
  await requireOutcomeVerified(session);
}

/** @returns whether this resource owns the migration */
async function rollBackIfOwner(session: MigrationSession, args: MigrationArgs): Promise<boolean> {
  const otherOwner = await session.findOtherOwner("migration");
  if (otherOwner !== undefined) {
    session.progress.log(formatPreviousOwnerMessage("migration", otherOwner));
    return false;
  }
  requirePausedConsumersDeclared(args, await session.readHistory());
  await requireMovesJournaled(await session.readContext());
  await requireEditedCommandsTrusted(await session.readContext());

  await returnToSource(session);
  const context = await session.readContext();
  const problems = [...checkNoDeferredHosts(context, "destroy"), ...checkNoStaleForwarding(context)];
  if (problems.length > 0) throw new Refusal(problems);

  await runPlanIfDue(session, planForwardingRemovalForDestroy);
  if (findClaimingMove(await session.readHistory())) await session.run(RELEASE_PLAN);
  // This follows the release, so that a target which is gone for good does not keep the source claimed.
  await runPlanIfDue(session, planFinalHandBack);
  await deleteMigrationDiscovery(session.runtime, args);
  return true;
}
