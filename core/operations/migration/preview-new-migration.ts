/**
 * Previews a new move to the target, and writes the plan page that the operator reviews. A refusal gets a page too.
 *
 * 1. Observe the hosts, run the preflight checks, and plan.
 * 2. Review the installation of a managed target, which precedes the move in the same `up`.
 * 3. Run the plan's check steps and the slow checks of the data.
 * 4. Describe the plan.
 */
import { ask, assumeIfUnknown } from "../../engine/ask";
import { mergeProblems, Refusal, type Problem } from "../../engine/errors";
import { measureLinkForPause } from "../../migration/estimates/estimate-repointing";
import { isAutoStrategy } from "../../migration/inputs/route";
import { omitRepeatedOutages } from "../../migration/preflight/hosts/target-hosts";
import { tryHostPrerequisites } from "../../migration/preflight/hosts/try-hosts";
import { runSlowChecks } from "../../migration/preflight/migration-checks";
import type { PlannedMigration } from "../../migration/preflight/warnings";
import { inspectMigration } from "../../migration/prepare/inspect-migration";
import { prepareMigration } from "../../migration/prepare/migration";
import { reviewMigration } from "../../migration/preview/review";
import { writePlanPage } from "../../migration/report/plan-page";
import type { Caller } from "../../migration/session/progress";
import { isManaged } from "../../zookeeper/config/target";
import { reviewEnsemble } from "../ensemble/review-change";
import { isFullPreview, runCheckSteps, type Preview, type PreviewContext } from "./preview-result";
import { describeContinuedStandby } from "./preview-standby";

type PreparedMigration = Awaited<ReturnType<typeof prepareMigration>>;

/** Undefined for an existing target, which somebody else has installed. */
type InstallReview = Awaited<ReturnType<typeof reviewEnsemble>> | undefined;

export async function previewNewMigration(context: PreviewContext, caller: Caller): Promise<Preview> {
  const { runtime, args, installProblems = [] } = context;
  await tryHostPrerequisites(runtime);
  const prepared = await prepareMigration({ ...context, progress: caller }, "preview", context.reviewed);
  const { route, forwarding, consumers, plan } = prepared;
  const install = isManaged(args.target) ? await reviewEnsemble(args.target, { isTarget: true }) : undefined;

  const showRefusal = async (moveProblems: readonly Problem[]) => {
    const problems = mergeProblems(installProblems, omitRepeatedOutages(moveProblems, installProblems));
    await writePlanPage({ args, route, install, problems, consumers }, caller);
    return { problems };
  };
  if (!plan) return showRefusal(await listPreflightProblems(context, prepared));

  const migration = { ...prepared, plan };
  const { problems, leftToUp } = await runCheckSteps(context, plan, {
    isInstallPending: async () => hasInstallWork(install),
  });
  const inspection = await inspectDespiteProblems(migration, problems);
  if (problems.length > 0 || installProblems.length > 0) return showRefusal(problems);

  // `review` is the full description, with which `up` later compares its own plan. `brief` has its short forms for the terminal.
  const { review, brief } = reviewMigration(migration, inspection);
  const chosen = { strategy: isAutoStrategy(args) ? route.strategy : undefined, forwarding };
  const link = await measureLinkForPause(runtime, migration);
  const shown = await writePlanPage(
    { args, chosen, route, install, plan, review, brief, consumers, leftToUp, link },
    caller,
  );
  const standbyRows = await describeContinuedStandby(context);
  return { plan: review, chosen, ...shown, summary: [...shown.summary, ...standbyRows] };
}

/** For a migration that the preflight checks have refused, so that it has no plan. */
async function listPreflightProblems(
  context: PreviewContext,
  refused: PreparedMigration,
): Promise<readonly Problem[]> {
  // Before the first move, nobody is waiting for a repair, so a complete list is worth the slow checks.
  const runsSlowChecks = isFullPreview(context) && context.history.runs.length === 0;
  if (!runsSlowChecks) return refused.problems;
  const slowProblems = assumeIfUnknown(await ask(runSlowChecks(refused)), []);
  return [...refused.problems, ...slowProblems];
}

function hasInstallWork(install: InstallReview): boolean {
  if (!install) return false;
  // An installation without a plan was refused, and so has yet to happen.
  return !install.plan || install.plan.stages.length > 0;
}

/**
 * Runs the slow checks, and collects the facts for the review. It runs even if the check steps have found problems, so that one
 * preview shows the operator everything that must be fixed.
 * @throws Refusal with the problems of both, if a slow check fails
 */
async function inspectDespiteProblems(migration: PlannedMigration, earlierProblems: readonly Problem[]) {
  try {
    return await inspectMigration(migration);
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    throw new Refusal([...error.problems, ...earlierProblems]);
  }
}
