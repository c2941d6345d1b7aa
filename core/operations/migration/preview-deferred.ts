/**
 * The preview of a `pulumi up` that has deferred steps: steps that an earlier run has skipped because their hosts were down. `up` runs
 * them before its actions, so the preview shows them first.
 */
import { Refusal, type Problem } from "../../engine/errors";
import { describeSteps } from "../../engine/plan-text";
import type { Plan } from "../../engine/step";
import { SESSIONS_KEPT } from "../../migration/preview/sessions";
import type { Caller } from "../../migration/session/progress";
import type { Action } from "../../migration/state/next";
import type { Row } from "../../report/model";
import { previewActions, previewMaintenance } from "./preview-actions";
import { previewMove } from "./preview-move";
import {
  buildStepsPreview,
  formatProblemWarnings,
  isRefusedPreview,
  isSettledPreview,
  type Preview,
  type PreviewContext,
} from "./preview-result";
import { formatNextAction } from "./preview-unfinished";

interface DeferredThenMove {
  readonly deferred: Plan;
  readonly move: Extract<Action, { kind: "move" }>;
}

export async function previewWithDeferredSteps(
  context: PreviewContext,
  { deferred, actions }: { readonly deferred: Plan; readonly actions: readonly Action[] },
  caller: Caller,
): Promise<Preview> {
  const [firstAction] = actions;
  if (firstAction?.kind === "move")
    return previewMoveAfterDeferredSteps(context, { deferred, move: firstAction }, caller);
  return prependDeferredSteps(deferred, await previewActions(context, actions, caller));
}

/**
 * A host that has missed a cutover may still have a pinned server and its firewall rules, which fail the checks of the next move. The
 * deferred steps remove both, and `up` checks again afterwards. So the preview does not refuse the move, and only warns of its problems.
 */
async function previewMoveAfterDeferredSteps(
  context: PreviewContext,
  work: DeferredThenMove,
  caller: Caller,
): Promise<Preview> {
  let preview: Preview;
  try {
    preview = await previewMove(context, work.move.to, caller);
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    preview = { problems: error.problems };
  }
  if (isRefusedPreview(preview)) return showProblemsAsWarnings(context, work, preview.problems);
  return prependDeferredSteps(work.deferred, preview);
}

function showProblemsAsWarnings(
  context: PreviewContext,
  { deferred, move }: DeferredThenMove,
  problems: readonly Problem[],
): Preview {
  const steps = describeSteps(deferred);
  const summary: Row[] = [
    ["First", deferred.title],
    ["Then", formatNextAction(move, context.args)],
  ];
  const heading = "unless these steps resolve it, the move will be refused";
  const warnings = formatProblemWarnings(context, heading, problems);
  return buildStepsPreview(summary, steps, [SESSIONS_KEPT, ...warnings]);
}

function prependDeferredSteps(deferred: Plan, preview: Preview): Preview {
  const steps = describeSteps(deferred);
  // If there is nothing else to do, the deferred steps are the whole preview.
  if (isSettledPreview(preview)) return previewMaintenance(deferred);
  if (isRefusedPreview(preview)) return preview;

  const reviewedDescription = { deferred: steps, ...preview.plan };
  const deferredRow: Row = ["First", [deferred.title, ...steps].join("\n")];
  const summary = [deferredRow, ...preview.summary];
  // The deferred steps change the hosts, and may so change the plan of a move.
  return { ...preview, plan: reviewedDescription, bindingParts: undefined, summary };
}
