/** Previews the two ways in which `up` deals with a move that an earlier run has left unfinished: it resumes it, or undoes it. */
import { formatRun, type Run } from "../../engine/journal";
import { formatOperation, type Move } from "../../engine/operation";
import { describeSteps, describeUndo } from "../../engine/plan-text";
import type { MigrationArgs } from "../../migration/inputs/args";
import { planDataExchange } from "../../migration/prepare/data-exchange";
import { isOriginLossAccepted } from "../../migration/prepare/origin-loss";
import { offerUndoLosses } from "../../migration/prepare/undo-losses";
import { formatResumptionRow, formatUndoRow } from "../../migration/preview/sessions";
import { prepareUndo } from "../../migration/session/check-run";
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
 * Previews the resumption of a move, with a warning for each failure that can be foreseen.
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

  // If a check step fails, `up` will resume the move, fail at that step, and then undo the move. A refusal would keep `up` from
  // running at all, and leave the move unfinished for good. So the problems are only warnings.
  notes.push(...formatProblemWarnings(context, "pulumi up is expected to fail at a check", problems));

  // An earlier `up` may have tried to undo this move, and have _kept_ it because the undo would lose data. That is why the move is now
  // resumed. The operator may still prefer the undo, and is shown how to accept its loss.
  if (run.kept) notes.push(...(await warnOfUndoLosses(context)));
  return buildStepsPreview(summary, describeSteps(run.plan), notes);
}

/** @param then the action that follows in the same `up` */
export function previewUndo(context: PreviewContext, run: Run, then: Action | undefined): Promise<Preview> {
  return describeUndoOfRun(context, run, formatNextAction(then, context.args));
}

/** Previews a rollback that only has to undo the migration, because no client has used the target. */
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

async function describeUndoOfRun(context: PreviewContext, run: Run, afterwards: string): Promise<Preview> {
  // The undo skips the steps on hosts that were removed from the arguments, so those steps are not listed.
  const { run: runOnDeclaredHosts } = prepareUndo(run, context.args);
  const summary: Row[] = [
    ["Undoes", `the ${formatRun(runOnDeclaredHosts)}`],
    ["Then", afterwards],
  ];

  // An undo restarts the side that the move was leaving. Suppose that this side has lost files meanwhile, and the operator accepts
  // that. The undo is then preceded by an _exchange_, which gives all its servers the best older data that has survived.
  const isLossAccepted = await isOriginLossAccepted(context, run);
  const exchange = await planDataExchange(context, run, isLossAccepted);
  const lossWarnings = await warnOfUndoLosses(context);

  const sessionsRow = formatUndoRow(run, { usesOlderData: exchange !== undefined });
  if (!exchange)
    return buildStepsPreview(summary, describeUndo(runOnDeclaredHosts), [sessionsRow, ...lossWarnings]);
  const steps = [...describeSteps(exchange.plan), ...describeUndo(runOnDeclaredHosts)];
  return buildStepsPreview(summary, steps, [sessionsRow, ...exchange.rows, ...lossWarnings]);
}

/**
 * Warns of each loss of data that an undo would cause and that the operator has not accepted. The warning has the token for
 * `acceptLoss`. It is no refusal, because an `up` that cannot undo the move may still end the write pause by finishing it.
 */
function warnOfUndoLosses(context: PreviewContext): Promise<Row[]> {
  return warnOfFailure(context, async () => {
    const adviceForEachLoss = await offerUndoLosses(context);
    return adviceForEachLoss.map(({ fix }) => `an undo would lose data, and is expected to fail. ${fix}`);
  });
}
