/**
 * The answers that the `check` of a `ZooKeeperEnsemble` can give, with what each prints. `check.ts` chooses among them.
 *
 * An answer that accepts the inputs may add two of its own:
 *
 * - `plan` has fingerprints of the reviewed plan, which `pulumi up --plan` compares with those of the preview.
 * - `unsettled` tells `diff` that there is work on the hosts although the arguments are unchanged.
 */
import { formatFinding, type Problem } from "../../core/engine/errors";
import { describeSteps } from "../../core/engine/plan-text";
import { advise, OR, UP, type Advice } from "../../core/engine/remedy";
import { managedEnsembleSchema } from "../../core/migration/inputs/args";
import { formatInstallRows, type EnsembleReview } from "../../core/migration/preview/ensemble-review";
import { restoreArgument } from "../../core/migration/state/operation-refusals";
import { canRollBackWithoutRepair } from "../../core/operations/ensemble/migration-readiness";
import { formatFacts } from "../../core/report/plan-text";
import type { EnsembleArgs } from "../../core/zookeeper/config/args";
import {
  acceptInputs,
  fingerprintPlanParts,
  refuseInputs,
  toCaller,
  type CheckResult,
} from "../lifecycle/lifecycle";
import { checkKnownInputs } from "../lifecycle/unknown-inputs";
import { differsOnHosts, haveMembersChanged, type Change } from "./change";
import { isRollbackOrigin } from "./migration-role";
import { POSTPONED_MESSAGE } from "./postponing";
import { checkEnsembleHosts } from "./unknown-inputs";

/** Accepts work whose review has found no problem. A preview also shows the plan. */
export function acceptReview(change: Change, args: EnsembleArgs, review: EnsembleReview): CheckResult {
  const { plan, diffs, actions } = review;
  // The type allows a review without a plan, although only a refused review lacks it.
  if (!plan) return acceptWork(change, {});
  const { properties, reviewing: isPreview } = change.desired;
  if (isPreview) toCaller(properties).log(formatFacts(formatInstallRows(args, plan, review)));
  const parts = { installs: plan.title, steps: describeSteps(plan), actions, ...diffs };
  return acceptWork(change, { plan: fingerprintPlanParts(parts) });
}

/** Accepts work that waits for a rollback or finalizing. `diff` finds that too, and tells the operator. */
export function acceptWithoutReview(change: Change): CheckResult {
  return acceptWork(change, { plan: change.old.plan });
}

/** `diff` notices edited arguments by itself. Any other work comes from the journal, and needs the input `unsettled`. */
function acceptWork(change: Change, added: { readonly plan?: unknown }): CheckResult {
  const unsettled = differsOnHosts(change) ? undefined : true;
  return acceptInputs(change.desired.properties, { ...added, unsettled });
}

/** Accepts an interrupted change that cannot continue. `unsettled` is not set, so `diff` does not ask for that work. */
export function postponeUnfinishedWork({ old, desired }: Change, problems: readonly Problem[]): CheckResult {
  const { log } = toCaller(desired.properties);
  for (const problem of problems)
    log(`postponed: an unfinished change cannot continue yet: ${problem.where}: ${formatFinding(problem)}`);
  return acceptInputs(desired.properties, { plan: old.plan });
}

/** Accepts a new resource that only takes over an installed ensemble, and therefore has an empty plan. */
export function acceptAdoption({ desired }: Change): CheckResult {
  toCaller(desired.properties).log(POSTPONED_MESSAGE);
  return acceptInputs(desired.properties, { plan: {} });
}

/**
 * Accepts an installation despite its problems, and passes them to the migration. Pulumi stops at the first `check` that
 * fails, so only in this way does one preview show the problems of both resources.
 */
export function leaveProblemsToMigration({ desired }: Change, problems: readonly Problem[]): CheckResult {
  return acceptInputs(desired.properties, { plan: {}, installProblems: problems });
}

/** Answers a preview in which some inputs are unknown, by checking the values and hosts that are known. */
export function checkKnownParts({ old, desired }: Change): Promise<CheckResult> {
  const inputs = { olds: old.properties, news: desired.properties };
  return checkKnownInputs(managedEnsembleSchema, inputs, { checkHosts: checkEnsembleHosts });
}

/** Answers with an incomplete preview, and shows as warnings the problems that other resources may yet resolve. */
export function warnUntilPrepared(
  { old, desired }: Change,
  problems: readonly Problem[],
): Promise<CheckResult> {
  const inputs = { olds: old.properties, news: desired.properties };
  return checkKnownInputs(managedEnsembleSchema, inputs, {
    checkHosts: checkEnsembleHosts,
    warnings: problems,
  });
}

/** Refuses work whose review has found problems. If the refusal also blocks a rollback, it says how to roll back anyway. */
export async function refuseReview(
  change: Change,
  args: EnsembleArgs,
  problems: readonly Problem[],
): Promise<CheckResult> {
  const { properties } = change.desired;
  const blocksRollback = isRollbackOrigin(change) && (await canRollBackWithoutRepair(args));
  if (!blocksRollback) return refuseInputs(properties, problems);
  // Only an edit of these two arguments cannot wait for a rollback. Any other work would have been postponed.
  const editedArgument = haveMembersChanged(change) ? "hosts" : "version";
  return refuseInputs(properties, offerRollback(problems, editedArgument));
}

/** Adds an alternative to the advice of the last problem: take the edit back, and roll back without it. */
function offerRollback(problems: readonly Problem[], editedArgument: string): readonly Problem[] {
  const last = problems.at(-1);
  if (!last || advisesRestoringArgument(last)) return problems;
  // `advise` joins the texts, and also their machine-readable remedies. `OR` begins an alternative, and `UP` is "pulumi up".
  const advice = advise`${getAdvice(last)} ${OR}To roll back without this change, set ${restoreArgument(editedArgument)} back, and run ${UP}.`;
  return [...problems.slice(0, -1), { ...last, ...advice }];
}

function advisesRestoringArgument({ remedies = [] }: Problem): boolean {
  return remedies.flat().some(({ kind }) => kind === "restore");
}

/** A remedy is a list of actions. A problem that has its advice only as text gets one remedy without actions. */
function getAdvice({ fix, remedies }: Problem): Advice {
  return { fix, remedies: remedies ?? [[]] };
}
