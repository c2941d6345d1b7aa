/**
 * The checks that a migration's preview makes before it describes any action. The first check that finds problems ends the preview.
 *
 * The checks from `checks.ts` are shared with `pulumi up`, and throw a `Refusal` as they do there. The two that only the preview makes,
 * {@link listRetirementProblems} and {@link listSplitBrainProblems}, return their problems.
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
  // 1. Old hosts may be given up only if Pulumi's state has the data elsewhere.
  const retirementProblems = listRetirementProblems(context);
  if (retirementProblems.length > 0) return { kind: "refused", problems: retirementProblems };

  // 2. No other migration may have claimed the ensembles.
  await requireOwnEnsembles(context);

  // 3. The arguments must agree with the journal.
  await checkMigration(context);

  // 4. Only one ensemble may accept clients.
  const work = { actions, deferred: await planDeferred(context) };
  const splitBrainProblems = await listSplitBrainProblems(context, work);
  if (splitBrainProblems.length > 0) return { kind: "refused", problems: splitBrainProblems };

  // 5. The hosts must be fit for the actions.
  await checkBeforeActions(context, actions);
  if (actions.some(({ kind }) => kind === "finalize")) await checkBeforeFinalize(context);
  return { kind: "passed", work };
}

/**
 * The operator can _retire_ old hosts, that is, declare them gone for good. That needs consent if the last successful `pulumi up` has
 * left the data on the source. `storedOnSource` is set in just that case, from Pulumi's state.
 */
function listRetirementProblems(context: PreviewContext): Problem[] {
  return checkRetiringSourceWithData(context, context.storedOnSource);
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
