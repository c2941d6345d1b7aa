/** Does the work of a `ZkDataMigration`'s `create` or `update` on the hosts, and builds the resource's outputs. */
import { describeSteps } from "../../core/engine/plan-text";
import { toPortablePath } from "../../core/host/local-path";
import { listConsumersOnTarget } from "../../core/migration/declared-consumers";
import { discoverMigration } from "../../core/migration/discovery/discover";
import { discoverFinalized } from "../../core/migration/discovery/finalized";
import { findFinalizedId } from "../../core/migration/discovery/finalized-id";
import { restoreFinalizedMarks } from "../../core/migration/discovery/finalized-marks";
import { addRetiredHosts } from "../../core/migration/discovery/retired-source";
import type { MigrationArgs, WrittenMigration } from "../../core/migration/inputs/args";
import { getMigrationId } from "../../core/migration/inputs/migration-id";
import { findMigrationRoute } from "../../core/migration/inputs/route";
import { planRollbackOffline } from "../../core/migration/plan/offline";
import { readReviewedChoices, writeReviewedChoices } from "../../core/migration/report/reviewed-choices";
import { withMigrationSession } from "../../core/migration/session/open";
import type { Caller } from "../../core/migration/session/progress";
import { collectMigrationSecrets } from "../../core/migration/session/secrets";
import type { History } from "../../core/migration/state/history";
import { requireOutcomeVerified } from "../../core/migration/verification/require-outcome";
import { moveData } from "../../core/operations/migration/move";
import { concealSecrets } from "../../core/report/conceal";
import { toEnsemble } from "../../core/zookeeper/server/build-ensemble";
import { appendWritePauseStatus } from "../lifecycle/failures";
import { toResourceOutputs, type Properties } from "../lifecycle/lifecycle";
import { commonStateSchema, parseState } from "../lifecycle/state";
import type { MigrationResource } from "./stored-migration";

const FINALIZED_ROLLBACK_PLAN = ["finalized: destroy removes the resources and touches no host"];

export interface MigrationRequest {
  /** The resource's inputs, as Pulumi has sent them. */
  readonly inputs: Properties;
  /** The arguments among `inputs`, validated, but not yet completed from the hosts. */
  readonly written: WrittenMigration;
  readonly caller: Caller;
}

/** Migrates, rolls back or finalizes, as the arguments demand. Returns the migration's id and the resource's outputs. */
export async function applyMigration(request: MigrationRequest): Promise<{ id: string; outs: Properties }> {
  const { written } = request;
  if (written.finalized) {
    // Finalizing ends by leaving a mark with the migration's id on the target's hosts. If a mark exists, an earlier run has
    // finalized the migration, and the source may be switched off by now.
    const markedId = await findFinalizedId(written);
    if (markedId !== undefined)
      return { id: markedId, outs: await confirmAlreadyFinalized(request, markedId) };
  }
  return { id: getMigrationId(written), outs: await moveToActiveSide(request) };
}

async function moveToActiveSide({ inputs, written, caller }: MigrationRequest): Promise<Properties> {
  try {
    const args = await addRetiredHosts(await discoverMigration(written));
    // The preview has saved its choices in a file, so that the move follows what the operator has reviewed. They are for
    // this move only, and are cleared after it.
    const { __reviewed: plan } = parseState(commonStateSchema, inputs);
    const reviewed = { ...(await readReviewedChoices(args)), plan };
    const moved = await moveData(args, args.active, { ...caller, reviewed, writesReports: true });
    await writeReviewedChoices(args, {});
    return toResourceOutputs(inputs, {
      activeSide: moved.active,
      connectString: toEnsemble("target", args.target).connectString,
      lastMoveId: moved.history.lastMoveId,
      timeline: moved.timeline,
      report: moved.report && toPortablePath(moved.report),
      rollbackPlan: concealSecrets(describeRollback(args, moved.history), collectMigrationSecrets(args)),
    });
  } catch (error) {
    throw appendWritePauseStatus(error);
  }
}

/** Lists the steps that `destroy` would run, without contacting a host. */
function describeRollback(args: MigrationArgs, history: History): readonly string[] {
  if (args.finalized) return FINALIZED_ROLLBACK_PLAN;
  return describeSteps(
    planRollbackOffline(args, listConsumersOnTarget(args, history), findMigrationRoute(history)),
  );
}

/** Completes what the run that finalized the migration may have left undone. Contacts no host of the source. */
async function confirmAlreadyFinalized(
  { inputs, written, caller }: MigrationRequest,
  id: string,
): Promise<Properties> {
  // Copies the mark to the hosts that the run has missed, or that were rebuilt since.
  await restoreFinalizedMarks(written, id, caller.log);
  // The run may have failed in its final verification, so that is repeated. The verification also records in the journal
  // a loss that `acceptLoss` accepts.
  const args = await discoverFinalized(written);
  await withMigrationSession(args, caller, requireOutcomeVerified);
  return toFinalizedOutputs(inputs, { connectString: toEnsemble("target", args.target).connectString });
}

export function toFinalizedOutputs(
  inputs: Properties,
  known: Pick<MigrationResource, "connectString" | "timeline" | "report">,
): Properties {
  return toResourceOutputs(inputs, {
    activeSide: "target",
    connectString: known.connectString,
    timeline: known.timeline ?? [],
    report: known.report,
    rollbackPlan: FINALIZED_ROLLBACK_PLAN,
  });
}
