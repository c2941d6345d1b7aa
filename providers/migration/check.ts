/**
 * The `check` method of `ZkDataMigration`. Pulumi calls it in a preview, and again before an update. It runs the
 * preflight checks, shows the plan, and adds the plan's fingerprints to the inputs, so that `pulumi up --plan` notices
 * if the plan has changed since its review.
 */
import { hasUnknownValue } from "../../core/arguments/unknown-values";
import {
  defineProblem,
  mergeProblems,
  MigrationError,
  Refusal,
  type Problem,
} from "../../core/engine/errors";
import { toPortablePath } from "../../core/host/local-path";
import { discoverMigration } from "../../core/migration/discovery/discover";
import { discoverFinalized } from "../../core/migration/discovery/finalized";
import { findFinalizedId } from "../../core/migration/discovery/finalized-id";
import type { MigrationArgs, WrittenMigration } from "../../core/migration/inputs/args";
import { getMigrationId } from "../../core/migration/inputs/migration-id";
import { migrationSchema } from "../../core/migration/inputs/schema";
import { checkConsumerNames } from "../../core/migration/preflight/clients/check-consumers";
import { omitRepeatedOutages } from "../../core/migration/preflight/hosts/target-hosts";
import { formatUpToDateRows } from "../../core/migration/preview/next-steps";
import type { Review } from "../../core/migration/preview/review";
import { formatPreviewRows } from "../../core/migration/preview/summary-layout";
import { readReviewedChoices, writeReviewedChoices } from "../../core/migration/report/reviewed-choices";
import type { Caller } from "../../core/migration/session/progress";
import { collectMigrationSecrets } from "../../core/migration/session/secrets";
import { requireGoalAllowed } from "../../core/migration/state/next";
import { FINALIZED } from "../../core/migration/state/situation";
import { previewFinalized, previewMigration } from "../../core/operations/migration/preview";
import type { Preview } from "../../core/operations/migration/preview-result";
import { concealSecrets } from "../../core/report/conceal";
import { formatFacts } from "../../core/report/plan-text";
import { isManaged } from "../../core/zookeeper/config/target";
import {
  acceptInputs,
  fingerprintPlanParts,
  parseArgsForCheck,
  parseResourceArgs,
  refuseInputs,
  toCaller,
  type CheckResult,
  type Properties,
} from "../lifecycle/lifecycle";
import { ROLLS_BACK } from "../lifecycle/on-destroy";
import { migrationStateSchema, parseState } from "../lifecycle/state";
import { endWithConfirmation } from "../process/confirmation";
import { isFinalizedInState, readMigration, type MigrationResource } from "./stored-migration";
import { checkMigrationWithUnknownInputs } from "./unknown-inputs";

/** A `check` whose arguments are known and valid. */
interface CheckRequest {
  readonly old: MigrationResource;
  readonly news: Properties;
  /** The new arguments, not yet completed from the hosts. */
  readonly written: WrittenMigration;
  /** True in a preview, and false when `up` repeats the check. */
  readonly reviewing: boolean;
}

/** A request whose arguments have been completed from the hosts. */
interface PreviewedRequest extends CheckRequest {
  readonly args: MigrationArgs;
  readonly caller: Caller;
}

export async function checkMigration(olds: Properties, programInputs: Properties): Promise<CheckResult> {
  const news = {
    ...programInputs,
    onDestroy: `pulumi destroy ${ROLLS_BACK}, unless the migration is finalized`,
  };
  const { installProblems = [], reviewing = false } = parseState(migrationStateSchema, news);
  // The target's `check` has found that it cannot be installed, and has left that for this resource to report.
  if (installProblems.length > 0)
    return refuseInputs(news, mergeProblems(installProblems, await listOwnProblems(news, installProblems)));
  if (hasUnknownValue(news)) return checkMigrationWithUnknownInputs(olds, news);

  const parsed = parseArgsForCheck(migrationSchema, news);
  if ("answer" in parsed) return parsed.answer;
  const written = parsed.args;
  const nameProblems = checkConsumerNames(written);
  if (nameProblems.length > 0) return refuseInputs(news, nameProblems);
  const old = readMigration(olds);
  if (old.args && isManaged(old.args.target) !== isManaged(written.target))
    return refuseInputs(news, [targetKindChangedProblem(isManaged(old.args.target))]);

  const request = { old, news, written, reviewing };
  try {
    if (await isAlreadyFinalized(request)) return await checkFinalized(request);
    return await checkOpenMigration(request);
  } catch (error) {
    if (error instanceof Refusal) return refuseInputs(news, error.problems);
    throw error;
  }
}

/** Whether Pulumi's state or the hosts show the migration as finalized. */
async function isAlreadyFinalized({ old, written }: CheckRequest): Promise<boolean> {
  if (isFinalizedInState(old, written)) return true;
  if (!written.finalized) return false;
  return Boolean(await findFinalizedId(written));
}

/** Checks a migration that is finalized already. Never contacts the source. */
async function checkFinalized({ old, news, written, reviewing }: CheckRequest): Promise<CheckResult> {
  requireGoalAllowed(FINALIZED, written);
  if (reviewing && !isFinalizedInState(old, written))
    toCaller(news).log(formatFacts(await previewFinalized(await discoverFinalized(written))));
  return acceptInputs(news, { plan: old.plan ?? {} });
}

/** Previews what the migration has to do next. */
async function checkOpenMigration(request: CheckRequest): Promise<CheckResult> {
  const { old, news, written, reviewing } = request;
  const isSameMigration = old.args && getMigrationId(old.args) === getMigrationId(written);
  const args = await discoverMigration(written, isSameMigration ? { activeSide: old.args?.active } : {});
  const caller = toCaller(news, old.properties);
  // A rollback can complete on the old hosts alone. If those are then retired, only Pulumi's state remembers that they
  // have the data, so the preview is told, and refuses to finalize on the target without a new token in `acceptLoss`.
  const storedOnSource = old.written.active === "source" ? { acceptLoss: old.written.acceptLoss } : undefined;
  // `up` repeats the preview with the choices that were reviewed, and without the check steps.
  const repeatOptions = reviewing ? {} : { reviewed: await readReviewedChoices(args), runsCheckSteps: false };
  const preview = await previewMigration(args, caller, { storedOnSource, ...repeatOptions });
  if ("plan" in preview && preview.chosen) await writeReviewedChoices(args, preview.chosen);

  const previewed = { ...request, args, caller };
  if ("isSettled" in preview) return acceptUpToDate(previewed, preview);
  if ("problems" in preview)
    return refuseInputs(news, concealSecrets(preview.problems, collectMigrationSecrets(args)));
  return acceptPlan(previewed, preview);
}

/** Answers for a migration whose data is on the active side already. */
function acceptUpToDate(
  { old, news, reviewing, args, caller }: PreviewedRequest,
  { found, takesOver }: Extract<Preview, { isSettled: unknown }>,
): CheckResult {
  if (reviewing) caller.log(formatFacts(formatUpToDateRows(args, found, takesOver)));
  // A new fingerprint would show as a change, and the only possible change is taking the migration over from another owner.
  const keepsOldPlan = takesOver === undefined && old.plan !== undefined;
  return acceptInputs(news, { plan: keepsOldPlan ? old.plan : fingerprintPlanParts({ takesOver }) });
}

/** Shows the plan in a preview, and adds its fingerprints to the inputs. */
function acceptPlan(
  { old, news, reviewing, args, caller }: PreviewedRequest,
  preview: Extract<Preview, { plan: unknown }>,
): CheckResult {
  if (reviewing) {
    const rows = formatPreviewRows(preview.summary, args, preview.page && toPortablePath(preview.page));
    caller.log(formatFacts(endWithConfirmation(rows)));
  }
  const fingerprints = fingerprintReview(preview.plan);
  // When finalizing, `plan` keeps its old value. The new fingerprints go into a property that `pulumi up --plan` still
  // compares, but `--diff` hides.
  if (args.finalized) return acceptInputs(news, { plan: old.plan ?? {}, __finalizePlan: fingerprints });
  return acceptInputs(news, { plan: fingerprints });
}

/** Leaves out the data's size, which clients change all the time. If that matters, the estimated pause changes too. */
function fingerprintReview(review: Partial<Review>): Readonly<Record<string, string>> {
  const { files = {}, size: _size, data: _data, ...stableParts } = review;
  return fingerprintPlanParts({ ...stableParts, ...files });
}

/**
 * Finds the migration's own problems when its target cannot be installed, so that one preview reports both. A check that fails
 * without a finding most likely has the same cause as the installation.
 */
async function listOwnProblems(
  news: Properties,
  installProblems: readonly Problem[],
): Promise<readonly Problem[]> {
  if (hasUnknownValue(news)) return [];
  try {
    const args = await discoverMigration(parseResourceArgs(migrationSchema, news));
    const preview = await previewMigration(args, toCaller(news), { installProblems });
    return "problems" in preview ? concealSecrets(preview.problems, collectMigrationSecrets(args)) : [];
  } catch (error) {
    if (error instanceof MigrationError) return omitRepeatedOutages(error.problems, installProblems);
    throw error;
  }
}

/** Pulumi would uninstall a target that has lost its `distribution`, or install over one that has gained it. */
const targetKindChangedProblem = defineProblem("target-kind-changed", (wasManaged: boolean) => ({
  where: "target.distribution",
  message: `this cannot be ${wasManaged ? "removed" : "added"}, because the migration began with a target that ${wasManaged ? "this stack installs" : "its owner runs"}.`,
  fix: "Take that change back. To start over with the other kind of target, first run pulumi destroy, which rolls back unless the migration is finalized.",
}));
