/**
 * Previews a new move, as `actions/new-move.ts` will make it: plans the migration or the rollback, runs the plan's check steps,
 * and writes the plan page that the operator reviews.
 */
import { ask, assumeIfUnknown } from "../../engine/ask";
import { formatProblem, mergeProblems, Refusal, type Problem } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import { describeStepsInFull } from "../../engine/plan-text";
import type { Route } from "../../engine/route";
import { isTargetUnused } from "../../migration/declared-consumers/target-unused";
import {
  estimateCutoverPause,
  estimateSnapshotPause,
  type ExpectedPause,
} from "../../migration/estimates/estimate-pause";
import { measureLinkForPause } from "../../migration/estimates/estimate-repointing";
import { isAutoStrategy } from "../../migration/inputs/route";
import { checkLinkCarriesWrites } from "../../migration/preflight/data/load";
import { omitRepeatedOutages } from "../../migration/preflight/hosts/target-hosts";
import { tryHostPrerequisites } from "../../migration/preflight/hosts/try-hosts";
import { runSlowChecks } from "../../migration/preflight/migration-checks";
import { inspectMigration } from "../../migration/prepare/inspect-migration";
import { prepareMigration } from "../../migration/prepare/migration";
import { planRollback } from "../../migration/prepare/rollback";
import { reviewMigration } from "../../migration/preview/review";
import { reviewRollbackClients } from "../../migration/preview/review-clients";
import { formatRollbackTime, measureRollbackTime } from "../../migration/preview/rollback-time";
import { formatDisconnectionRow } from "../../migration/preview/sessions";
import { writePlanPage } from "../../migration/report/plan-page";
import type { Caller } from "../../migration/session/progress";
import type { MigrationContext } from "../../migration/state/context";
import type { History } from "../../migration/state/history";
import { chooseMoveMethod } from "../../migration/state/move-method";
import type { Row } from "../../report/model";
import { isManaged } from "../../zookeeper/config/target";
import { reviewEnsemble } from "../ensemble/review-change";
import {
  formatProblemWarnings,
  isFullPreview,
  runCheckSteps,
  type Preview,
  type PreviewContext,
} from "./preview-result";
import { previewUndo, previewUndoOfUnusedMove } from "./preview-unfinished";
import { formatCopyRows } from "./status/copy";
import { formatStandbyRow, observeStandby } from "./status/standby";

export async function previewMove(context: PreviewContext, to: ActiveSide, caller: Caller): Promise<Preview> {
  const method = await chooseMoveMethod(context.history, to, () => isTargetUnused(context));
  if (method.kind === "undo") return previewUndoOfUnusedMove(context, method.run);
  const preview =
    to === "target" ? await previewMoveToTarget(context, caller) : await previewRollback(context, caller);
  return appendStandbyRows(context, preview);
}

async function previewMoveToTarget(context: PreviewContext, caller: Caller): Promise<Preview> {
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

  if (!plan) return showRefusal(await listReasonsForRefusal(context, prepared));

  // Only a managed target has an `install`. Its plan is missing if it was refused, and empty if nothing is left to do.
  const isInstalled = install === undefined || install.plan?.stages.length === 0;
  const isInstallPending = async () => !isInstalled;
  const { problems, leftToUp } = await runCheckSteps(context, plan, { isInstallPending });
  const planned = { ...prepared, plan };
  const inspection = await inspectMigration(planned).catch((error: unknown) => {
    throw addProblemsToRefusal(error, problems);
  });
  if (problems.length > 0 || installProblems.length > 0) return showRefusal(problems);

  const { review, brief } = reviewMigration(planned, inspection);
  const chosen = { strategy: isAutoStrategy(args) ? route.strategy : undefined, forwarding };
  const link = await measureLinkForPause(runtime, planned);
  const page = { args, chosen, route, install, plan, review, brief, consumers, leftToUp, link };
  const shown = await writePlanPage(page, caller);
  return { plan: review, chosen, ...shown };
}

/** For a migration that the preflight checks have refused, so that it has no plan. */
async function listReasonsForRefusal(
  context: PreviewContext,
  refused: Awaited<ReturnType<typeof prepareMigration>>,
): Promise<readonly Problem[]> {
  // Before the first move, nobody is waiting for a repair, so a complete list is worth the slow checks.
  const runsSlowChecks = isFullPreview(context) && context.history.runs.length === 0;
  if (!runsSlowChecks) return refused.problems;
  const slowProblems = assumeIfUnknown(await ask(runSlowChecks(refused)), []);
  return [...refused.problems, ...slowProblems];
}

/** Lets a refusal also show the problems that were found before it. Any other error stays as it is. */
function addProblemsToRefusal(error: unknown, problems: readonly Problem[]): unknown {
  return error instanceof Refusal ? new Refusal([...error.problems, ...problems]) : error;
}

async function previewRollback(context: PreviewContext, caller: Caller): Promise<Preview> {
  const { runtime, args, history } = context;
  const rollback = await planRollbackThatLinkCarries(context);
  const { plan, route, consumers, chosen } = rollback;
  // Only a live rollback can continue a standby.
  if (history.standby && route.strategy !== "live") {
    const undo = await previewUndo(context, history.standby, { kind: "move", to: "source" });
    const disconnections = formatDisconnectionRow(args, plan, { rehearses: false });
    return replaceSessionsRow(undo, [disconnections, ...rollback.lossRows]);
  }
  const { problems, leftToUp } = await runCheckSteps(context, plan);
  if (problems.length > 0) return { problems };

  const expectedPause = await estimateRollbackPause(context, route, rollback.znodes);
  const link = await measureLinkForPause(runtime, { args, route, plan, consumers });
  const clients = rollback.clients ? reviewRollbackClients(rollback.clients, args, route) : undefined;
  const page = { args, chosen, route, plan, consumers, leftToUp, expectedPause, link, clients };
  const shown = await writePlanPage(page, caller);
  const warnings = rollback.warnings.map((warning): Row => ["Warning", formatProblem(warning)]);
  return {
    plan: { moves: plan.title, steps: describeStepsInFull(plan) },
    chosen,
    ...shown,
    summary: [...shown.summary, ...warnings, ...formatDurationRows(history), ...rollback.lossRows],
  };
}

/** The undo of a standby keeps all sessions, but the rollback that follows it in the same `up` does not. */
function replaceSessionsRow(undo: Preview, rollbackRows: readonly Row[]): Preview {
  if (!("summary" in undo)) return undo;
  return { ...undo, summary: [...undo.summary.filter(([label]) => label !== "Sessions"), ...rollbackRows] };
}

/**
 * Plans the rollback by snapshot if the link between this machine and the hosts could not keep up with the writes of a live one.
 * Only the preview measures that, and `up` keeps its choice.
 * @throws Refusal if the arguments ask for a live rollback
 */
async function planRollbackThatLinkCarries(context: PreviewContext) {
  const { runtime, args, history, reviewed } = context;
  const planned = await planRollback(context, { reviewed });
  const mustMeasure = planned.route.strategy === "live" && !history.standby && isFullPreview(context);
  const problems = mustMeasure ? await checkLinkCarriesWrites(runtime, "source") : [];
  if (problems.length === 0)
    return { ...planned, chosen: { strategy: reviewed?.strategy, forwarding: planned.forwarding } };
  if (!isAutoStrategy(args)) throw new Refusal(problems);
  const bySnapshot = await planRollback(context, { allowsLive: false });
  return {
    ...bySnapshot,
    chosen: { strategy: "snapshot", forwarding: bySnapshot.forwarding },
    warnings: [...problems.map(toSnapshotReason), ...bySnapshot.warnings],
  };
}

function toSnapshotReason(problem: Problem): Problem {
  return {
    ...problem,
    fix: "The rollback therefore copies a snapshot. For a live one, run Pulumi on a machine near the hosts.",
  };
}

async function estimateRollbackPause(
  { runtime, args }: MigrationContext,
  { strategy }: Route,
  znodes: number,
): Promise<ExpectedPause | undefined> {
  if (strategy === "snapshot" && znodes > 0) return estimateSnapshotPause(znodes);
  if (strategy !== "live") return undefined;
  return assumeIfUnknown(await ask(estimateCutoverPause(args, runtime.ensemble("target"))), undefined);
}

/** With a standby, the migration's duration says nothing about what is left of the rollback. */
function formatDurationRows({ runs, standby }: History): Row[] {
  const time = standby ? undefined : measureRollbackTime(runs);
  return time ? [["Duration", `${formatRollbackTime(time)}, judging by the migration`]] : [];
}

/** Adds the standby's state to the summary only, because the lag must not make `up` differ from the reviewed plan. */
async function appendStandbyRows(context: PreviewContext, preview: Preview): Promise<Preview> {
  if (!("summary" in preview) || !isFullPreview(context)) return preview;
  const { standby, findings } = await observeStandby(context);
  if (!standby) return preview;
  // The preview of a move that continues the standby has made its choices. That of a rollback by snapshot has not,
  // because it shows only the undo of the standby, which comes first.
  const continuesStandby = preview.chosen !== undefined;
  const warnings = findings.map(({ text }): Row => ["Warning", text]);
  const details = continuesStandby
    ? [...formatCopyRows(standby.copy), ...warnings, ...(await warnOfSlowCutoverLink(context))]
    : warnings;
  return { ...preview, summary: [...preview.summary, formatStandbyRow(standby), ...details] };
}

/**
 * The cutover relays the writes through this machine, which need not be the standby's. If it is, the standby's own traffic
 * makes the link look slower, so this is no refusal.
 */
async function warnOfSlowCutoverLink(context: PreviewContext): Promise<readonly Row[]> {
  const slowLink = await checkLinkCarriesWrites(context.runtime, context.args.active);
  const heading = "if the standby runs on another machine, the cutover may fail";
  return formatProblemWarnings(context, heading, slowLink);
}
