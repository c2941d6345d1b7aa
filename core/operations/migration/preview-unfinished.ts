/** Previews the two ways in which `up` deals with a move that an earlier run has left unfinished: it resumes it, or undoes it. */
import { formatRun, type Run } from "../../engine/journal";
import { formatOperation, type Move } from "../../engine/operation";
import { describeSteps, describeUndo } from "../../engine/plan-text";
import type { MigrationArgs } from "../../migration/inputs/args";
import { planDataExchange } from "../../migration/prepare/data-exchange";
import { isOriginLossAccepted } from "../../migration/prepare/origin-loss";
import { offerUndoLosses } from "../../migration/prepare/undo-losses";
import { formatResumptionRow, formatUndoRow } from "../../migration/preview/sessions";
import { checkUndo } from "../../migration/session/check-run";
import type { Action } from "../../migration/state/next";
import type { OperationRun } from "../../migration/state/operation-run";
import type { Row } from "../../report/model";
import {
  buildStepsPreview,
  formatProblemWarnings,
  isFullPreview,
  runCheckSteps,
  warnOfFailure,
  type Preview,
  type PreviewContext,
} from "./preview-result";
import { formatCopyRows, observeCopy } from "./status/copy";

/**
 * A failing check is only a warning, because a refusal would block `up`, which must run to undo the move and replan it.
 * @param then the action that follows in the same `up`
 */
export async function previewResumption(
  context: PreviewContext,
  run: OperationRun<Move>,
  then?: Action,
): Promise<Preview> {
  const { problems } = await runCheckSteps(context, run.plan, { earlier: run });
  const summary: Row[] = [formatResumptionRow(context.args, run), ["Resumes", `the ${formatRun(run)}`]];
  if (then) summary.push(["Then", formatNextAction(then, context.args)]);

  const notes: Row[] = [];
  if (isFullPreview(context)) {
    const { copy } = await observeCopy(context, run);
    notes.push(...formatCopyRows(copy));
  }
  notes.push(...formatProblemWarnings(context, "pulumi up is expected to fail at a check", problems));
  // `kept` means that an undo of this run was cancelled because it would have lost data.
  if (run.kept) notes.push(...(await warnOfFailure(context, () => listUndoOffers(context))));
  return buildStepsPreview(summary, describeSteps(run.plan), notes);
}

/** @param then the action that follows in the same `up` */
export function previewUndo(context: PreviewContext, run: Run, then: Action | undefined): Promise<Preview> {
  return describeUndoOfRun(context, run, formatNextAction(then, context.args));
}

/** Previews a rollback that only has to undo the migration. */
export function previewUndoOfUnusedMove(context: PreviewContext, run: Run): Promise<Preview> {
  return describeUndoOfRun(context, run, "nothing: nobody has used the target yet");
}

/** Words the row `Then`, for what follows the previewed action. */
export function formatNextAction(then: Action | undefined, { active }: MigrationArgs): string {
  if (then?.kind === "finalize") return "the migration is finalized, which closes the rollback for good";
  if (then?.kind !== "move") return `the ${active} serves as before`;
  return (
    `the ${formatOperation({ kind: "move", to: then.to })} is planned once that is done, and checked before anything is stopped. ` +
    "Its strategy decides whether sessions survive: a snapshot ends them all"
  );
}

async function describeUndoOfRun(
  context: PreviewContext,
  recorded: Run,
  afterwards: string,
): Promise<Preview> {
  const { run } = checkUndo(recorded, context.args);
  const summary: Row[] = [
    ["Undoes", `the ${formatRun(run)}`],
    ["Then", afterwards],
  ];
  const isLossAccepted = await isOriginLossAccepted(context, recorded);
  // If the side that the move was leaving has lost data, it is first restarted on older data.
  const olderData = await planDataExchange(context, recorded, isLossAccepted);
  const notes = await warnOfFailure(context, () => listUndoOffers(context));

  const undoRow = formatUndoRow(recorded, olderData !== undefined);
  if (!olderData) return buildStepsPreview(summary, describeUndo(run), [undoRow, ...notes]);
  const steps = [...describeSteps(olderData.plan), ...describeUndo(run)];
  return buildStepsPreview(summary, steps, [undoRow, ...olderData.rows, ...notes]);
}

/** An undo is not refused for a loss, because `up` may still end the write pause by finishing the move. */
async function listUndoOffers(context: PreviewContext): Promise<string[]> {
  return (await offerUndoLosses(context)).map(
    ({ fix }) => `an undo would lose data, and is expected to fail. ${fix}`,
  );
}
