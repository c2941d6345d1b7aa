/**
 * Plans and runs a rollback. The operator may need it urgently, so it does not give up merely because live replication turns out to be
 * impossible, or a standby's copy unusable:
 *
 * | standby | planned strategy | the rollback              | if replication is refused                  |
 * | ------- | ---------------- | ------------------------- | ------------------------------------------ |
 * | none    | any              | is a new run              | it copies a snapshot instead, if allowed   |
 * | exists  | live             | continues the standby     | the standby is discarded                   |
 * | exists  | any other        | discards the standby      |                                            |
 *
 * Once the standby is discarded, the caller plans the rollback again, which leads to the first row.
 */
import { getErrorText } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import { observeOnce } from "../../../engine/observation";
import type { Move } from "../../../engine/operation";
import { describeStepsInFull } from "../../../engine/plan-text";
import { requireAsReviewed } from "../../../engine/reviewed-plan";
import { mayFallBack } from "../../../migration/inputs/rollback-route";
import type { ReviewedChoices } from "../../../migration/inputs/route";
import { planRollback } from "../../../migration/prepare/rollback";
import type { MigrationSession } from "../../../migration/session/open";
import type { MigrationContext } from "../../../migration/state/context";
import type { OperationRun } from "../../../migration/state/operation-run";
import { isUndoneAsOutdated, logFindings } from "../outdated-copy";
import { isReplicationRefusal } from "../replication-refusal";
import { executeAfterStandby, executeAsNewRun, type MoveOutcome, type PlannedMove } from "./execute-move";
import { undoPendingMove } from "./undo-move";

/** @param reviewed the choices of the rollback's preview, if it had one */
export async function rollBackToSource(
  session: MigrationSession,
  context: MigrationContext,
  reviewed: ReviewedChoices | undefined,
): Promise<MoveOutcome> {
  const { standby } = context.history;
  const rollback = await observeOnce(() => planRollback(context, { reviewed }));
  requireAsReviewed(reviewed?.plan, { steps: describeStepsInFull(rollback.plan) });
  if (!standby) return rollBackWithoutStandby(session, rollback, reviewed);
  if (rollback.route.strategy === "live") return continueStandby(session, rollback, standby);
  await undoPendingMove(session, standby);
  return "standby discarded";
}

async function rollBackWithoutStandby(
  session: MigrationSession,
  rollback: PlannedMove,
  reviewed: ReviewedChoices | undefined,
): Promise<Run> {
  const { args, progress } = session;
  try {
    return await executeAsNewRun(session, rollback);
  } catch (error) {
    if (!isReplicationRefusal(error) || !mayFallBack(args, rollback.route, reviewed)) throw error;
    progress.log(getErrorText(error.cause));
    progress.log("live replication is not possible: rolling back by snapshot instead");
    const bySnapshot = await planRollback(await session.readContext(), { allowsLive: false });
    return executeAsNewRun(session, bySnapshot);
  }
}

async function continueStandby(
  session: MigrationSession,
  rollback: PlannedMove,
  standby: OperationRun<Move>,
): Promise<MoveOutcome> {
  try {
    return await executeAfterStandby(session, rollback, standby);
  } catch (error) {
    // After either of these failures, the rollback has been undone together with its standby.
    const isCopyUnusable = isReplicationRefusal(error) || isUndoneAsOutdated(error);
    if (!isCopyUnusable) throw error;
    logFindings(session, error);
    session.progress.log("the standby is out of date: copying the data again");
    return "standby discarded";
  }
}
