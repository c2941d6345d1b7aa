/**
 * Previews a new rollback: plans it, runs those of its steps that only check something, and writes the plan page, an HTML file that
 * the operator reviews.
 */
import { ask, assumeIfUnknown } from "../../engine/ask";
import { formatProblem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import { describeStepsInFull } from "../../engine/plan-text";
import {
  estimateCutoverPause,
  estimateSnapshotPause,
  type ExpectedPause,
} from "../../migration/estimates/estimate-pause";
import { measureLinkForPause } from "../../migration/estimates/estimate-repointing";
import { reviewRollbackClients } from "../../migration/preview/review-clients";
import { formatCommandDuration, measureRollbackTime } from "../../migration/preview/rollback-time";
import { formatDisconnectionRow } from "../../migration/preview/sessions";
import { writePlanPage, type WrittenPlanPage } from "../../migration/report/plan-page";
import type { Caller } from "../../migration/session/progress";
import type { MigrationContext } from "../../migration/state/context";
import type { History } from "../../migration/state/history";
import type { Row } from "../../report/model";
import { isPlannedPreview, runCheckSteps, type Preview, type PreviewContext } from "./preview-result";
import { chooseRollback, type ChosenRollback } from "./preview-rollback-strategy";
import { describeContinuedStandby, describeDiscardedStandby } from "./preview-standby";
import { previewUndo } from "./preview-unfinished";

export async function previewRollback(context: PreviewContext, caller: Caller): Promise<Preview> {
  const { history } = context;
  const rollback = await chooseRollback(context);
  // Only a live rollback can continue a standby. Before any other rollback, `up` undoes the standby, so the preview shows that undo.
  if (history.standby && rollback.route.strategy !== "live")
    return previewUndoOfStandby(context, history.standby, rollback);

  const { problems, leftToUp: checksLeftToUp } = await runCheckSteps(context, rollback.plan);
  if (problems.length > 0) return { problems };

  const pageAndSummary = await writeRollbackPage(context, { rollback, checksLeftToUp }, caller);
  const warningRows = rollback.warnings.map((warning): Row => ["Warning", formatProblem(warning)]);
  const steps = describeStepsInFull(rollback.plan);
  const summary = [
    ...pageAndSummary.summary,
    ...warningRows,
    ...formatDurationRows(history),
    ...rollback.lossRows,
    ...(await describeContinuedStandby(context)),
  ];
  const plan = { moves: rollback.plan.title, steps };
  return { plan, bindingParts: { steps }, chosen: rollback.chosen, ...pageAndSummary, summary };
}

async function previewUndoOfStandby(
  context: PreviewContext,
  standby: Run,
  rollback: ChosenRollback,
): Promise<Preview> {
  const undo = await previewUndo(context, standby, { kind: "move", to: "source" });
  const rollbackSessionsRow = formatDisconnectionRow(context.args, rollback.plan, { rehearses: false });
  if (!isPlannedPreview(undo)) return undo;

  // The undo alone would keep the clients' sessions, and its preview says so. That would mislead, because the rollback follows in the
  // same `up`. So the rollback's row about sessions replaces the undo's.
  const otherUndoRows = undo.summary.filter(([label]) => label !== "Sessions");
  const standbyRows = await describeDiscardedStandby(context);
  return { ...undo, summary: [...otherUndoRows, rollbackSessionsRow, ...rollback.lossRows, ...standbyRows] };
}

/** @returns the page's path, and its summary for the terminal */
async function writeRollbackPage(
  context: PreviewContext,
  {
    rollback,
    checksLeftToUp,
  }: { readonly rollback: ChosenRollback; readonly checksLeftToUp: readonly string[] },
  caller: Caller,
): Promise<WrittenPlanPage> {
  const { runtime, args } = context;
  const { plan, route, consumers, chosen } = rollback;
  const expectedPause = await estimatePause(context, rollback);
  const linkSpeed = await measureLinkForPause(runtime, { args, route, plan, consumers });
  const clients = rollback.clients ? reviewRollbackClients(rollback.clients, args, route) : undefined;
  return writePlanPage(
    {
      args,
      chosen,
      route,
      plan,
      consumers,
      leftToUp: checksLeftToUp,
      expectedPause,
      link: linkSpeed,
      clients,
    },
    caller,
  );
}

/** @returns undefined if the write pause cannot be estimated */
async function estimatePause(
  { runtime, args }: MigrationContext,
  { route, znodes }: ChosenRollback,
): Promise<ExpectedPause | undefined> {
  if (route.strategy === "snapshot" && znodes > 0) return estimateSnapshotPause(znodes);
  if (route.strategy !== "live") return undefined;
  return assumeIfUnknown(await ask(estimateCutoverPause(args, runtime.ensemble("target"))), undefined);
}

/**
 * A rollback runs the migration's steps in the other direction, so it is expected to take as long as the migration did. There is no
 * such estimate with a standby, which has already done the copying.
 */
function formatDurationRows({ runs, standby }: History): Row[] {
  if (standby) return [];
  const time = measureRollbackTime(runs);
  return time ? [["Duration", `${formatCommandDuration(time.seconds)}, judging by the migration`]] : [];
}
