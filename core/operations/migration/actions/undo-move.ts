/**
 * The action `undo`, for an unfinished move that goes in the wrong direction or no longer matches the arguments. Afterwards the
 * side that the move was leaving, its _origin_, serves again.
 *
 * The origin may have lost data while the move had it stopped, for example because a disk has failed. The undo then refuses to go on,
 * unless the operator accepts the loss. The first case that applies decides:
 *
 * | case               | situation                                           | the undo                                                |
 * | ------------------ | --------------------------------------------------- | ------------------------------------------------------- |
 * | `older data`       | the loss is accepted, and an older copy survives    | first gives that copy to all the origin's servers       |
 * | `no loss`          | no loss is accepted                                 | succeeds only if the origin has all its data            |
 * | `provisional loss` | the move is a rollback, and is planned again next   | goes on, and leaves it to that plan which data survives |
 * | `final loss`       | the origin stays in use                             | lets the origin serve what it has, even an empty tree   |
 *
 * Giving the servers the older copy is called the _exchange_. An interrupted exchange is finished even without a new consent.
 */
import { getOppositeSide, type ActiveSide, type Move } from "../../../engine/operation";
import type { Plan } from "../../../engine/step";
import { UndoFailed } from "../../../engine/undo";
import { planDataExchange } from "../../../migration/prepare/data-exchange";
import { planDeferred } from "../../../migration/prepare/deferred";
import { isOriginLossAccepted, isRollbackRetried } from "../../../migration/prepare/origin-loss";
import { offerUndoLosses } from "../../../migration/prepare/undo-losses";
import type { MigrationSession } from "../../../migration/session/open";
import type { MigrationContext } from "../../../migration/state/context";
import type { OperationRun } from "../../../migration/state/operation-run";
import { recordBaseline } from "../../../migration/verification/record-baseline";
import type { Row } from "../../../report/model";
import { formatFacts } from "../../../report/plan-text";
import { checkQuorumServes } from "../../../zookeeper/observation/donor";
import { observeEnsemble } from "../../../zookeeper/observation/observe";
import type { AcceptedLoss } from "../../../zookeeper/steps/definition/arguments";
import { undoToleratingDestinationFailures } from "../undo";
import { runPlanIfDue } from "./maintenance";

type MoveRun = OperationRun<Move>;

/** The plan that replaces the files of the origin's servers with the older copy, and the rows that say what is lost. */
interface DataExchange {
  readonly plan: Plan;
  readonly rows: readonly Row[];
}

type UndoCase =
  | { readonly kind: "older data"; readonly exchange: DataExchange }
  | { readonly kind: "no loss" | "provisional loss" | "final loss" };

/** @throws UndoFailed if a host of the origin fails, unless a rollback follows that can do without it */
export async function undoPendingMove(session: MigrationSession, run: MoveRun): Promise<void> {
  const undoCase = await chooseCase(await session.readContext(), run);
  try {
    await undoAccordingToCase(session, run, undoCase);
  } catch (error) {
    // The undo of a rollback has to restart the target, which fails if the target is broken. That does not matter if the rollback is
    // planned again next, because the new plan can work from the target's files.
    if (!(error instanceof UndoFailed)) throw error;
    if (!(await isTargetDownDuringRollback(session, run))) throw error;
    session.progress.log(
      `${error.text}; the target cannot serve any more, the rollback is planned from what is left`,
    );
  }
}

async function chooseCase(context: MigrationContext, run: MoveRun): Promise<UndoCase> {
  const isLossAccepted = await isOriginLossAccepted(context, run);
  const exchange = await planDataExchange(context, run, isLossAccepted);
  if (exchange) return { kind: "older data", exchange };
  if (!isLossAccepted) return { kind: "no loss" };
  return { kind: isRollbackRetried(context) ? "provisional loss" : "final loss" };
}

function undoAccordingToCase(session: MigrationSession, run: MoveRun, undoCase: UndoCase): Promise<void> {
  switch (undoCase.kind) {
    case "older data":
      return undoOnOlderData(session, run, undoCase.exchange);
    case "no loss":
      return undoSteps(session, run);
    case "provisional loss":
      // This lets the undo proceed. An emptied server is still not started, and the move's copy is not given up.
      return undoSteps(session, run, { side: getOrigin(run), acceptedLoss: "provisional" });
    case "final loss":
      return undoWithFinalLoss(session, run);
  }
}

async function undoOnOlderData(
  session: MigrationSession,
  run: MoveRun,
  exchange: DataExchange,
): Promise<void> {
  await session.run(exchange.plan);
  session.progress.log(formatFacts(exchange.rows));
  // The exchange raises the copy's epoch above every zxid that clients have seen, because a server would otherwise refuse them. The
  // steps detect a loss by a zxid that has gone back, so they need no accepted loss, and can still notice a further one.
  await undoSteps(session, run);
  // Steps that were skipped on unreachable hosts can run now, if those hosts are back.
  await runPlanIfDue(session, planDeferred);
}

async function undoWithFinalLoss(session: MigrationSession, run: MoveRun): Promise<void> {
  const origin = getOrigin(run);
  // A final loss also lets emptied servers start, and gives up the move's copy on the destination.
  const accepted: AcceptedLoss = { side: origin, acceptedLoss: "final" };
  const leftOverFailures = await undoToleratingDestinationFailures(session, run, {
    to: run.plan.operation.to,
    accepted,
  });
  // Later checks require the origin to have reached a recorded zxid, its _baseline_. So that they do not report the same loss again,
  // the origin's present zxid becomes the baseline.
  await recordBaseline(session, origin, await session.runtime.ensemble(origin).status({ quick: true }));
  if (leftOverFailures.length > 0) await logTokensForFurtherLosses(session);
}

async function undoSteps(session: MigrationSession, run: MoveRun, accepted?: AcceptedLoss): Promise<void> {
  const leftOverFailures = await undoToleratingDestinationFailures(session, run, {
    to: run.plan.operation.to,
    accepted,
  });
  if (leftOverFailures.length > 0) await logTokensForFurtherLosses(session);
}

/**
 * A step on the destination may have refused its undo because that would lose data, for example the only complete copy. This shows the
 * tokens with which the operator can accept such a loss.
 */
async function logTokensForFurtherLosses(session: MigrationSession): Promise<void> {
  const adviceForEachLoss = await offerUndoLosses(await session.readContext());
  for (const { fix } of adviceForEachLoss) session.progress.log(fix);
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
