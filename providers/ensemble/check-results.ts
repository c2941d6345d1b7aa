/**
 * The ways in which the `check` of a `ZooKeeperEnsemble` accepts its inputs, with what each prints. `check.ts` chooses
 * among them, mostly after a _review_, which observes the hosts and returns either a plan or the problems that prevent
 * it.
 *
 * `check` passes its findings on by adding inputs:
 *
 * - `plan` has fingerprints of the reviewed plan, which `pulumi up --plan` compares with those of the preview.
 * - `unsettled` makes `diff` ask for an update although the arguments are unchanged, to finish an interrupted change.
 *
 * | answer                     | when                                                             | `plan`  | `unsettled` |
 * | -------------------------- | ---------------------------------------------------------------- | ------- | ----------- |
 * | `acceptReview`             | the review has found no problem                                  | new     | if needed   |
 * | `acceptWorkAfterMigration` | there is work, but a rollback or finalizing goes first           | stored  | if needed   |
 * | `skipInterruptedChange`    | an interrupted change cannot continue, and must not block a move | stored  | never       |
 * | `acceptAdoption`           | a new resource only becomes the owner of an installed ensemble   | empty   | never       |
 * | `leaveProblemsToMigration` | an installation has problems, which its migration will report    | empty   | never       |
 * | `answerIncompletePreview`  | some inputs are unknown, or the hosts are not prepared yet       | unknown | never       |
 */
import { formatFinding, type Problem } from "../../core/engine/errors";
import { describeSteps } from "../../core/engine/plan-text";
import { fingerprintPlanParts } from "../../core/engine/reviewed-plan";
import { managedEnsembleSchema } from "../../core/migration/inputs/args";
import { formatInstallRows, type EnsembleReview } from "../../core/migration/preview/ensemble-review";
import { formatFacts } from "../../core/report/plan-text";
import type { EnsembleArgs } from "../../core/zookeeper/config/args";
import { acceptInputs, toCaller, type CheckResult } from "../lifecycle/lifecycle";
import type { StateChanges } from "../lifecycle/state";
import { checkKnownInputs } from "../lifecycle/unknown-inputs";
import { differsOnHosts, type Change } from "./change";
import { POSTPONED_MESSAGE } from "./postponing";
import { checkEnsembleHosts } from "./unknown-inputs";

/** A preview also shows the plan. */
export function acceptReview(change: Change, args: EnsembleArgs, review: EnsembleReview): CheckResult {
  const { plan, diffs, actions } = review;
  // The type allows a review without a plan, although only a refused review lacks it.
  if (!plan) return acceptWork(change, {});
  const { properties, reviewing: isPreview } = change.desired;
  if (isPreview) toCaller(properties).log(formatFacts(formatInstallRows(args, plan, review)));
  const steps = describeSteps(plan);
  return acceptWork(change, {
    plan: fingerprintPlanParts({ installs: plan.title, steps, actions, ...diffs }),
    __reviewed: fingerprintPlanParts({ steps }),
  });
}

/** Prints nothing. `diff` learns of the work, decides in the same way that it is postponed, and tells the operator. */
export function acceptWorkAfterMigration(change: Change): CheckResult {
  return acceptWork(change, { plan: change.old.plan });
}

/** Accepts the inputs, and makes sure that `diff` learns that there is work. */
function acceptWork(change: Change, added: Pick<StateChanges, "plan" | "__reviewed">): CheckResult {
  // `diff` notices edited arguments by itself, but does not read the journal.
  const isKnownOnlyFromJournal = !differsOnHosts(change);
  const unsettled = isKnownOnlyFromJournal ? true : undefined;
  return acceptInputs(change.desired.properties, { ...added, unsettled });
}

/** Tells the operator why the change cannot continue. Without `unsettled`, `diff` does not learn of the change. */
export function skipInterruptedChange({ old, desired }: Change, problems: readonly Problem[]): CheckResult {
  const { log } = toCaller(desired.properties);
  for (const problem of problems)
    log(`postponed: an unfinished change cannot continue yet: ${problem.where}: ${formatFinding(problem)}`);
  return { ...acceptInputs(desired.properties, { plan: old.plan }), postpones: true };
}

/** Tells the operator that any repair of the adopted ensemble is left to a later `pulumi up`. */
export function acceptAdoption({ desired }: Change): CheckResult {
  toCaller(desired.properties).log(POSTPONED_MESSAGE);
  return { ...acceptInputs(desired.properties, { plan: {} }), postpones: true };
}

/**
 * Accepts an installation despite its problems, and passes them to the migration. Pulumi stops at the first `check` that
 * fails, so only in this way does one preview show the problems of both resources.
 */
export function leaveProblemsToMigration({ desired }: Change, problems: readonly Problem[]): CheckResult {
  return acceptInputs(desired.properties, { plan: {}, installProblems: problems });
}

/**
 * Answers a preview that cannot make a plan yet, by checking the values and hosts that are known.
 * @param warnings problems that are only shown, because other resources may resolve them earlier in the update
 */
export function answerIncompletePreview(
  { old, desired }: Change,
  warnings: readonly Problem[] = [],
): Promise<CheckResult> {
  const inputs = { olds: old.properties, news: desired.properties };
  return checkKnownInputs(managedEnsembleSchema, inputs, { checkHosts: checkEnsembleHosts, warnings });
}
