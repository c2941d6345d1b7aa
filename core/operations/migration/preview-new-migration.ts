/**
 * Previews a new move to the target, and writes the plan page, an HTML file that the operator reviews.
 *
 * 1. Try on every host the tools and privileges that a move needs.
 * 2. Observe the hosts, run the preflight checks, and plan.
 * 3. Review the installation of a managed target, which precedes the move in the same `up`.
 * 4. Run those steps of the plan that only check something.
 * 5. Run the slow checks, which read the source's data.
 * 6. Describe the plan.
 *
 * The problems of steps 2 and 4, and those of the installation, are returned, and get a page instead of the plan's. Steps 1 and 5
 * throw theirs as a `Refusal`, without a page.
 */
import { ask, assumeIfUnknown } from "../../engine/ask";
import { mergeProblems, Refusal, type Problem } from "../../engine/errors";
import type { Plan } from "../../engine/step";
import { measureLinkForPause } from "../../migration/estimates/estimate-repointing";
import { isAutoStrategy } from "../../migration/inputs/route";
import { omitRepeatedOutages } from "../../migration/preflight/hosts/target-hosts";
import { tryHostPrerequisites } from "../../migration/preflight/hosts/try-hosts";
import { runSlowChecks } from "../../migration/preflight/migration-checks";
import { inspectMigration } from "../../migration/prepare/inspect-migration";
import { prepareMigration } from "../../migration/prepare/migration";
import { buildBrief } from "../../migration/preview/brief";
import { buildReview } from "../../migration/preview/review";
import { writePlanPage } from "../../migration/report/plan-page";
import type { Caller } from "../../migration/session/progress";
import { isManaged } from "../../zookeeper/config/target";
import { reviewEnsemble } from "../ensemble/review-change";
import { isFullPreview, runCheckSteps, type Preview, type PreviewContext } from "./preview-result";
import { describeContinuedStandby } from "./preview-standby";

/** Has a `plan` unless the preflight checks have found `problems`. */
type PreparedMigration = Awaited<ReturnType<typeof prepareMigration>>;
type PlannedMigration = PreparedMigration & { readonly plan: Plan };

/** Undefined for an existing target, which somebody else has installed. */
type InstallReview = Awaited<ReturnType<typeof reviewEnsemble>> | undefined;

interface RefusedMigration {
  readonly migration: PreparedMigration;
  readonly install: InstallReview;
  readonly moveProblems: readonly Problem[];
}

interface CheckedMigration {
  readonly migration: PlannedMigration;
  readonly install: InstallReview;
  /** What the slow checks have found out about the data. */
  readonly inspection: Awaited<ReturnType<typeof inspectMigration>>;
  /** The names of the check steps that a preview cannot run. */
  readonly checksLeftToUp: readonly string[];
}

export async function previewNewMigration(context: PreviewContext, caller: Caller): Promise<Preview> {
  const { runtime, args, installProblems = [] } = context;
  await tryHostPrerequisites(runtime);
  const prepared = await prepareMigration({ ...context, progress: caller }, "preview", context.reviewed);
  const install = isManaged(args.target) ? await reviewEnsemble(args.target, { isTarget: true }) : undefined;
  if (!prepared.plan) {
    const moveProblems = await listPreflightProblems(context, prepared);
    return describeRefusal(context, { migration: prepared, install, moveProblems }, caller);
  }

  const migration = { ...prepared, plan: prepared.plan };
  const checkSteps = await runCheckSteps(context, migration.plan, {
    isInstallPending: async () => hasInstallWork(install),
  });
  // The slow checks run even if a check step has failed, so that one preview shows everything that must be fixed.
  const inspection = await inspectOrRefuse(migration, checkSteps.problems);
  if (checkSteps.problems.length > 0 || installProblems.length > 0)
    return describeRefusal(context, { migration, install, moveProblems: checkSteps.problems }, caller);

  return describePlan(
    context,
    { migration, install, inspection, checksLeftToUp: checkSteps.leftToUp },
    caller,
  );
}

/**
 * Before the first move, the problems of the slow checks are added, so that the operator sees all problems at once. A later preview
 * may be needed urgently to end an outage, so it skips the slow checks.
 */
async function listPreflightProblems(
  context: PreviewContext,
  refused: PreparedMigration,
): Promise<readonly Problem[]> {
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
 * Runs the slow checks, and collects the facts that the description of the plan needs.
 * @throws Refusal if a slow check fails, with its problems and `checkStepProblems`
 */
async function inspectOrRefuse(migration: PlannedMigration, checkStepProblems: readonly Problem[]) {
  try {
    return await inspectMigration(migration);
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    throw new Refusal([...error.problems, ...checkStepProblems]);
  }
}

/** Lists the installation's problems before the move's. A host that is down causes a problem in both, and is listed once. */
async function describeRefusal(
  { args, installProblems = [] }: PreviewContext,
  { migration: { route, consumers }, install, moveProblems }: RefusedMigration,
  caller: Caller,
): Promise<Preview> {
  const problems = mergeProblems(installProblems, omitRepeatedOutages(moveProblems, installProblems));
  await writePlanPage({ args, route, install, problems, consumers }, caller);
  return { problems };
}

async function describePlan(
  context: PreviewContext,
  { migration, install, inspection, checksLeftToUp }: CheckedMigration,
  caller: Caller,
): Promise<Preview> {
  const { runtime, args } = context;
  const { route, forwarding, consumers, plan } = migration;
  // `review` describes the move in full, and `brief` has what the terminal summary shows besides.
  const review = buildReview(migration, inspection);
  const brief = buildBrief(migration, inspection);
  // What the preview has decided for the arguments that are `auto`. `up` keeps these choices.
  const chosen = { strategy: isAutoStrategy(args) ? route.strategy : undefined, forwarding };
  const linkSpeed = await measureLinkForPause(runtime, migration);

  const pageAndSummary = await writePlanPage(
    {
      args,
      chosen,
      route,
      install,
      plan,
      review,
      brief,
      consumers,
      leftToUp: checksLeftToUp,
      expectedPause: brief.pauseEstimate,
      link: linkSpeed,
      clients: brief,
    },
    caller,
  );
  const summary = [...pageAndSummary.summary, ...(await describeContinuedStandby(context))];
  // A preview's `plan` holds the description with which `up` compares its own, and not the steps to run.
  return { plan: review, chosen, ...pageAndSummary, summary };
}
