/**
 * The action `undo`, for an unfinished move that goes in the wrong direction or no longer matches the arguments. Afterwards the
 * side that the move was leaving, its origin, serves again.
 *
 * The origin may have lost data during the move. With the operator's consent it continues all the same, so there are four cases:
 *
 * | case                                                   | the origin continues        | function                 |
 * | ------------------------------------------------------ | --------------------------- | ------------------------ |
 * | no loss is accepted                                    | only if it has all its data | `undoSteps`              |
 * | a stopped origin has a surviving copy of older data    | on that copy                | `undoOnOlderData`        |
 * | a loss is accepted, and a rollback is planned again    | only until that rollback    | `undoBeforeNextRollback` |
 * | a loss is accepted, and the origin remains in use      | as it is, even if empty     | `undoAndAdoptOriginData` |
 */
import { getOppositeSide, type ActiveSide, type Move } from "../../../engine/operation";
import { UndoFailed } from "../../../engine/undo";
import { planDataExchange } from "../../../migration/prepare/data-exchange";
import { planDeferred } from "../../../migration/prepare/deferred";
import { isOriginLossAccepted, isRollbackNext } from "../../../migration/prepare/origin-loss";
import { offerUndoLosses } from "../../../migration/prepare/undo-losses";
import type { MigrationSession } from "../../../migration/session/open";
import type { OperationRun } from "../../../migration/state/operation-run";
import { recordBaseline } from "../../../migration/verification/record-baseline";
import { formatFacts } from "../../../report/plan-text";
import { checkQuorumServes } from "../../../zookeeper/observation/donor";
import { observeEnsemble } from "../../../zookeeper/observation/observe";
import { undoToleratingDestinationFailures } from "../undo";
import { runPlanIfDue } from "./maintenance";

type MoveRun = OperationRun<Move>;

/** @throws UndoFailed if a host of the origin fails, unless a rollback follows that can do without it */
export async function undoPendingMove(session: MigrationSession, run: MoveRun): Promise<void> {
  const context = await session.readContext();
  const isLossAccepted = await isOriginLossAccepted(context, run);
  const olderData = await planDataExchange(context, run, isLossAccepted);
  if (olderData) {
    await session.run(olderData.plan);
    session.progress.log(formatFacts(olderData.rows));
  }

  try {
    if (olderData) await undoOnOlderData(session, run);
    else if (!isLossAccepted) await undoSteps(session, run);
    else if (isRollbackNext(context)) await undoBeforeNextRollback(session, run);
    else await undoAndAdoptOriginData(session, run);
  } catch (error) {
    if (!(error instanceof UndoFailed)) throw error;
    if (!(await isTargetDownDuringRollback(session, run))) throw error;
    // The next rollback can work from the target's files, so it does not need this undo to have restarted the target.
    session.progress.log(
      `${error.text}; the target cannot serve any more, the rollback is planned from what is left`,
    );
  }
}

/** The steps check that the origin has lost no data, and refuse otherwise. */
async function undoSteps(session: MigrationSession, run: MoveRun): Promise<void> {
  const leftOvers = await undoToleratingDestinationFailures(session, run, { to: run.plan.operation.to });
  if (leftOvers.length > 0) await logLossOffers(session);
}

/**
 * The origin's servers have just been given the older data. It has a later epoch, so it passes the steps' checks for lost data.
 * Those are therefore not relaxed, and can still notice a further loss.
 */
async function undoOnOlderData(session: MigrationSession, run: MoveRun): Promise<void> {
  await undoSteps(session, run);
  await runPlanIfDue(session, planDeferred);
}

/** The loss is provisional, because the next rollback decides which data survives. The origin may not serve without its data. */
async function undoBeforeNextRollback(session: MigrationSession, run: MoveRun): Promise<void> {
  const leftOvers = await undoToleratingDestinationFailures(session, run, {
    to: run.plan.operation.to,
    accepted: { side: getOrigin(run), acceptedLoss: "provisional" },
  });
  if (leftOvers.length > 0) await logLossOffers(session);
}

/** The loss is final. What the origin has now becomes its baseline, the zxid that later checks require of it. */
async function undoAndAdoptOriginData(session: MigrationSession, run: MoveRun): Promise<void> {
  const origin = getOrigin(run);
  const leftOvers = await undoToleratingDestinationFailures(session, run, {
    to: run.plan.operation.to,
    accepted: { side: origin, acceptedLoss: "final" },
  });
  await recordBaseline(session, origin, await session.runtime.ensemble(origin).status({ quick: true }));
  if (leftOvers.length > 0) await logLossOffers(session);
}

/**
 * A step on the destination refuses its undo if that would lose data, for example the only complete copy. This shows the tokens
 * with which the operator can accept such a loss.
 */
async function logLossOffers(session: MigrationSession): Promise<void> {
  const offers = await offerUndoLosses(await session.readContext());
  for (const { fix } of offers) session.progress.log(fix);
}

/** Whether the move is a rollback, the arguments still ask for one, and the target has no quorum that serves. */
async function isTargetDownDuringRollback(
  { runtime, args }: MigrationSession,
  run: MoveRun,
): Promise<boolean> {
  if (run.plan.operation.to !== "source" || args.active !== "source") return false;
  const outages = checkQuorumServes(await observeEnsemble(runtime.ensemble("target")));
  return outages.length > 0;
}

function getOrigin({ plan }: MoveRun): ActiveSide {
  return getOppositeSide(plan.operation.to);
}
