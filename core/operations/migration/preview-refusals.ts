/**
 * The checks that a migration's preview makes before it describes any action. The first check that finds problems ends the preview.
 *
 * Most checks are those of `pulumi up` (`checks.ts`), and throw a `Refusal` as they do there. The two that only the preview makes, the
 * functions `list…Problems` below, return their problems.
 */
import type { Problem } from "../../engine/errors";
import type { Plan } from "../../engine/step";
import { checkRetiringSourceWithData } from "../../migration/discovery/retired-source-losses";
import { checkAbandonedSideStopped } from "../../migration/preflight/split-brain/abandoned-side";
import { planDeferred } from "../../migration/prepare/deferred";
import { findServingSide } from "../../migration/state/history";
import type { Action } from "../../migration/state/next";
import { checkBeforeActions, checkBeforeFinalize, checkMigration, requireOwnEnsembles } from "./checks";
import type { PreviewContext } from "./preview-result";

/** What `up` will do. */
export interface Work {
  /** The steps that earlier runs have skipped on hosts that were down, and are back now. They run before the actions. */
  readonly deferred: Plan | undefined;
  readonly actions: readonly Action[];
}

type Verdict =
  | { readonly kind: "passed"; readonly work: Work }
  | { readonly kind: "refused"; readonly problems: readonly Problem[] };

/** Also plans the deferred steps, because one of the checks depends on whether there are any. */
export async function checkWork(context: PreviewContext, actions: readonly Action[]): Promise<Verdict> {
  // 1. The arguments must agree with Pulumi's state, with other migrations on the same hosts, and with the journal.
  // If Pulumi's state has the data on the source, declaring its hosts gone for good (retired) needs consent.
  const retirementProblems = checkRetiringSourceWithData(context, context.storedOnSource);
  if (retirementProblems.length > 0) return { kind: "refused", problems: retirementProblems };
  await requireOwnEnsembles(context);
  await checkMigration(context);

  // 2. Only one ensemble may accept clients.
  const work = { actions, deferred: await planDeferred(context) };
  const splitBrainProblems = await listSplitBrainProblems(context, work);
  if (splitBrainProblems.length > 0) return { kind: "refused", problems: splitBrainProblems };

  // 3. The hosts must be fit for the actions.
  await checkBeforeActions(context, actions);
  if (actions.some(({ kind }) => kind === "finalize")) await checkBeforeFinalize(context);
  return { kind: "passed", work };
}

/** Refuses if the ensemble that the last move has left behind accepts clients again. */
async function listSplitBrainProblems(context: PreviewContext, work: Work): Promise<Problem[]> {
  const mustBeStopped =
    context.args.active === "source" ? mustTargetBeStopped(work) : mustSourceBeStopped(context);
  return mustBeStopped ? checkAbandonedSideStopped(context) : [];
}

/** With `active: source`, the target may run while work remains, because that work may be what stops it or ends a write pause. */
function mustTargetBeStopped({ actions, deferred }: Work): boolean {
  return actions.length === 0 && deferred === undefined;
}

/** With `active: target`, the source may run until the target has the data. */
function mustSourceBeStopped({ history }: PreviewContext): boolean {
  return findServingSide(history) === "target";
}
