/**
 * Gives an attempt of a standby (`standby-attempt.ts`) a complete copy of the data, by running a live move up to the end of its
 * replicate step. The run then stays unfinished in the journal, and its relay keeps working in the background.
 *
 * If the journal already has such a run, and the run still matches the arguments, it is resumed on the copy that it has made.
 * Otherwise, or if that copy turns out to be out of date, the data is copied again in a new run.
 *
 * The session's argument `active` names the side that replicates.
 */
import { defineProblem, Refusal } from "../../engine/errors";
import type { Move } from "../../engine/operation";
import type { Progress } from "../../engine/progress";
import { advise, SAME_COMMAND, UP } from "../../engine/remedy";
import type { Plan } from "../../engine/step";
import { saveMigrationDiscovery } from "../../migration/discovery/saved-values";
import type { MigrationArgs } from "../../migration/inputs/args";
import { getRequestedRoute, type ReviewedChoices } from "../../migration/inputs/route";
import { attachArgumentFingerprint } from "../../migration/plan/choices";
import { selectStandbyStages } from "../../migration/plan/standby";
import { planDeferred } from "../../migration/prepare/deferred";
import { toGoal } from "../../migration/prepare/goal";
import { prepareMigration } from "../../migration/prepare/migration";
import type { MigrationSession } from "../../migration/session/open";
import { requireAllowed } from "../../migration/state/allowed-operations";
import type { MigrationContext } from "../../migration/state/context";
import type { History } from "../../migration/state/history";
import type { OperationRun } from "../../migration/state/operation-run";
import { readSituation } from "../../migration/state/situation";
import type { Row } from "../../report/model";
import { isManaged } from "../../zookeeper/config/target";
import { restartFollower } from "../../zookeeper/steps/rehearsal/restart-follower";
import { isChangeUnfinishedOrRemoved } from "../ensemble/ensemble-journal";
import { runPlanIfDue } from "./actions/maintenance";
import { checkBeforeActions, checkMigration } from "./checks";
import { withUndoOnFailure } from "./failed-move";
import { continueOrCopyAgain } from "./outdated-copy";
import { previewMigration } from "./preview";
import { isPlannedPreview, isRefusedPreview, type Preview } from "./preview-result";
import { prepareContinuation } from "./replicas";
import type { StandbyState } from "./standby-state";
import { notLiveProblem, planLiveRollback } from "./trial";
import { undoToleratingDestinationFailures } from "./undo";

/** Whether this attempt has made the copy, or has continued an earlier one. */
export type CopyOrigin = "new" | "resumed";

/** A standby must be a live move. With this choice, the strategy `auto` is refused instead of falling back to a snapshot. */
const LIVE_ONLY: ReviewedChoices = { strategy: "live" };

export async function resumeOrBeginRun(session: MigrationSession, state: StandbyState): Promise<CopyOrigin> {
  const context = await session.readContext();
  const { args, history } = context;
  await checkBeforeActions(context, [{ kind: "move", to: args.active }]);

  const canResume = history.standby !== undefined && toGoal(args).isStillWanted(history.standby);
  if (!canResume) return beginRun(session, state);
  return continueOrCopyAgain<CopyOrigin>(session, {
    continueMove: () => resumeRun(session, state),
    ifCopyOutdated: () => beginRun(session, state),
  });
}

/** Continues the standby's run in the journal. If a step fails, the run is undone like any other move. */
export async function resumeRun(session: MigrationSession, state: StandbyState): Promise<"resumed"> {
  const standby = (await session.readHistory()).standby as OperationRun<Move>;
  state.markReplicating();
  state.markRunStarted();
  await prepareContinuation(session, standby);
  try {
    await withUndoOnFailure(session, session.args.active, () => session.resume(standby));
    return "resumed";
  } catch (error) {
    // If this process has just undone the run, the next attempt must know that. It would otherwise conclude that another
    // command has discarded the copy, and would end the standby instead of copying the data again.
    if (await isRunUndone(session)) state.markRunUndone();
    throw error;
  }
}

/** False once the lock is lost, because the session then undoes nothing. */
async function isRunUndone(session: MigrationSession): Promise<boolean> {
  if (session.lost.aborted) return false;
  return (await session.readHistory()).standby === undefined;
}

async function beginRun(session: MigrationSession, state: StandbyState): Promise<"new"> {
  const { args } = session;
  state.markCopying();
  const history = await session.readHistory();
  await requireStandbyAllowed(args, history);
  await cleanUpEarlierRuns(session, history);

  const plan = await planStandby(session);
  session.lost.throwIfAborted();
  state.markRunStarted();
  await withUndoOnFailure(session, args.active, () => session.run(plan));
  return "new";
}

async function requireStandbyAllowed(args: MigrationArgs, history: History): Promise<void> {
  requireAllowed(readSituation(history, toGoal(args).consumers), { operation: "start a standby" });
  if (isManaged(args.target) && (await isChangeUnfinishedOrRemoved(args.target)))
    throw new Refusal([changeUnfinishedProblem()]);
}

/** Undoes an earlier standby or unfinished move, and runs the steps that were deferred because their hosts were down. */
async function cleanUpEarlierRuns(session: MigrationSession, history: History): Promise<void> {
  const earlierRun = history.standby ?? history.pendingMove;
  if (earlierRun) await undoToleratingDestinationFailures(session, earlierRun, { to: session.args.active });
  await runPlanIfDue(session, planDeferred);
}

/** Plans a whole live move, and keeps the stages up to the end of its replication. */
async function planStandby(session: MigrationSession): Promise<Plan> {
  const { args, progress } = session;
  const to = args.active;
  const context = await session.readContext();
  await checkMigration(context);
  const movePlan = await (to === "target" ? planLiveMigration(context, progress) : planLiveRollback(context));
  const operation: Move = { kind: "move", to, standby: true };
  return attachArgumentFingerprint({ ...movePlan, operation, stages: selectStandbyStages(movePlan) }, args);
}

async function planLiveMigration(context: MigrationContext, progress: Progress): Promise<Plan> {
  const { runtime, args } = context;
  if (getRequestedRoute(args, "target").strategy !== "live") throw new Refusal([notLiveProblem("target")]);
  const preview = await requirePreviewPasses(args, progress);

  const { plan, problems } = await prepareMigration(context, "standby", LIVE_ONLY);
  if (!plan) throw new Refusal(problems);
  if (isPlannedPreview(preview)) logPreviewWarnings(preview.summary, plan, progress);
  await saveMigrationDiscovery(runtime, args);
  return plan;
}

/** Previews the whole migration, so that the standby refuses now what `pulumi up` would refuse at the cutover. */
async function requirePreviewPasses(args: MigrationArgs, progress: Progress): Promise<Preview> {
  // A caller without URNs is no Pulumi resource, so the preview does not ask which resource owns the migration.
  const caller = { ...progress, urns: [] };
  const preview = await previewMigration(args, caller, { reviewed: LIVE_ONLY });
  if (isRefusedPreview(preview)) throw new Refusal(preview.problems);
  return preview;
}

/** Logs the preview's warnings, and its row about the rehearsal if the plan has one. */
function logPreviewWarnings(summary: readonly Row[], plan: Plan, progress: Progress): void {
  const loggedLabels = restartFollower.isIn(plan) ? ["Warning", "Rehearsal"] : ["Warning"];
  for (const [label, text] of summary) {
    if (loggedLabels.includes(label)) progress.log(`${label.toLowerCase()}: ${text}`);
  }
}

const changeUnfinishedProblem = defineProblem("standby-during-change", () => ({
  where: "standby",
  message:
    "an earlier pulumi up that changed the target ensemble has failed or was interrupted. A standby would keep it from being finished.",
  ...advise`Finish the change with ${UP}, and run ${SAME_COMMAND} again. A rollback needs neither the change nor a standby.`,
}));
