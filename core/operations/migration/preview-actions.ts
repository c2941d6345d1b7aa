/**
 * Describes the actions that `pulumi up` will run: to resume or undo an unfinished move, to make a new move, or to finalize.
 *
 * Only the first action is shown in detail. If an unfinished move must be resumed or undone first, the action after it cannot be
 * planned yet, so the preview merely announces it.
 */
import { describeSteps } from "../../engine/plan-text";
import type { Plan } from "../../engine/step";
import { toGoal } from "../../migration/prepare/goal";
import { planMaintenance } from "../../migration/prepare/maintenance";
import { reviewFinalize } from "../../migration/preview/finalize-review";
import { SESSIONS_AFTER_FINALIZING, SESSIONS_KEPT } from "../../migration/preview/sessions";
import { checkResume } from "../../migration/session/check-run";
import type { Caller } from "../../migration/session/progress";
import { predictHistoryIfSourceRetired, type Action } from "../../migration/state/next";
import { previewMove } from "./preview-move";
import { buildStepsPreview, isPlannedPreview, type Preview, type PreviewContext } from "./preview-result";
import { previewResumption, previewUndo } from "./preview-unfinished";
import { previewVerification } from "./preview-verification";
import { findRunToTidyNow } from "./tidy";

export async function previewActions(
  context: PreviewContext,
  actions: readonly Action[],
  caller: Caller,
): Promise<Preview> {
  // To _tidy_ is to finish an undo on hosts that were down at the time. Nobody waits for that, so it is shown only as housekeeping.
  const [first, ...later] = actions.filter((action) => action.kind !== "tidy");
  if (!first) return previewHousekeeping(context, actions);

  const announced = later.find(({ kind }) => kind === "move" || kind === "finalize");
  switch (first.kind) {
    case "resume":
      checkResume(first.run, context.args);
      return appendFinalizeRows(context, await previewResumption(context, first.run, announced));
    case "undo":
      return appendFinalizeRows(context, await previewUndo(context, first.run, announced));
    case "finalize":
      return previewFinalize(context);
    case "move":
      return previewMove(context, first.to, caller);
  }
}

/** The data is already on the requested side. Shows what is left to tidy or to maintain, or else the migration's status. */
async function previewHousekeeping(context: PreviewContext, actions: readonly Action[]): Promise<Preview> {
  const runToTidy = await findRunToTidyNow(context, actions);
  if (runToTidy) return previewUndo(context, runToTidy, undefined);

  const maintenance = await planMaintenance(context);
  if (maintenance) return previewMaintenance(maintenance);

  const hasMigrationBegun = context.history.runs.length > 0;
  const statusRows = hasMigrationBegun ? await previewVerification(context) : [];
  return { isSettled: true, found: statusRows };
}

/** Previews a plan that moves no data and ends no session. */
export function previewMaintenance(plan: Plan): Preview {
  return buildStepsPreview([["Plan", plan.title]], describeSteps(plan), [SESSIONS_KEPT]);
}

async function previewFinalize(context: PreviewContext): Promise<Preview> {
  const { summary, steps } = await reviewFinalize(context);
  return buildStepsPreview(summary, steps, [SESSIONS_AFTER_FINALIZING]);
}

/**
 * Adds what finalizing gives up and deletes, if the same `up` finalizes after it has resumed or undone a move.
 *
 * Normally the operator must end an unfinished move with a separate `up` before finalizing. That is impossible if the old hosts are
 * _retired_, that is, declared gone for good. One `up` then does both, so finalizing is reviewed as if the move had already ended.
 */
async function appendFinalizeRows(context: PreviewContext, preview: Preview): Promise<Preview> {
  if (!context.args.finalized || !isPlannedPreview(preview)) return preview;
  const historyAfterMove = predictHistoryIfSourceRetired(context.history, toGoal(context.args));
  const { summary } = await reviewFinalize({ ...context, history: historyAfterMove });
  return { ...preview, summary: [...preview.summary, ...summary] };
}
