/**
 * The trial with which a standby proves that it is ready: it plans the cutover as `pulumi up` would, runs that plan up to the
 * write pause, and undoes it.
 *
 * The trial is journaled only in memory, so that neither a failure nor a kill affects the standby's run. All that a killed
 * trial can leave is found on the hosts themselves: a prepared forwarding, a consumer's test table, and unused fences.
 */
import { MigrationError, Refusal, runAndUndo } from "../../engine/errors";
import { execute } from "../../engine/execute";
import { Journal, reconstructRuns, type Entry, type JournalStore } from "../../engine/journal";
import { observeOnce } from "../../engine/observation";
import { getOppositeSide } from "../../engine/operation";
import { showProgress } from "../../engine/progress";
import { advise, SAME_COMMAND } from "../../engine/remedy";
import { BEST_EFFORT, type Plan } from "../../engine/step";
import { undoRun } from "../../engine/undo";
import { getRecordedEnsemble } from "../../migration/inputs/sides";
import { selectTrialStages } from "../../migration/plan/standby";
import { findForwardingDrift } from "../../migration/preflight/forwarding/drift";
import { prepareMigration } from "../../migration/prepare/migration";
import { crashHereIfRequested } from "../../migration/session/crash-point";
import { getOperationHandlers } from "../../migration/session/handlers";
import { createStepDescriber } from "../../migration/session/match-arguments";
import type { MigrationSession } from "../../migration/session/open";
import type { MigrationContext } from "../../migration/state/context";
import { isDivergence } from "../../zookeeper/relay/diverged";
import type { Relay } from "../../zookeeper/relay/relay";
import { tryCutover } from "../../zookeeper/steps/cutover/try-cutover";
import { removeForwardingStep } from "../../zookeeper/steps/forwarding/steps";
import { previewMigration } from "./preview";
import { planLiveRollback } from "./standby-plan";

/**
 * @param session its argument `active` is the side that replicates
 * @param options.wasPreviewed whether the checks of a preview have just passed
 * @returns the error `trial-failed` if the cutover would not reach its pause
 * @throws MigrationError if the ensembles have diverged, or the lock is lost
 */
export async function runCutoverTrial(
  session: MigrationSession,
  relay: Relay,
  { wasPreviewed }: { readonly wasPreviewed: boolean },
): Promise<MigrationError | undefined> {
  try {
    session.progress.log("trying the cutover up to its pause (writes continue)");
    session.progress.announce?.("checking the hosts");
    if (!wasPreviewed) await requirePreviewPasses(session);
    await runUpToPause(session, relay);
    return undefined;
  } catch (error) {
    if (!(error instanceof MigrationError) || isDivergence(error) || session.lost.aborted) throw error;
    return new MigrationError(
      "trial-failed",
      `${error.message}\nNOT READY: the cutover would fail at this check. The copy is kept, but goes out of date while no standby runs.`,
      {
        cause: error,
        advice: advise`Fix the cause, and run ${SAME_COMMAND} again. If you change a setting, first apply it with pulumi up,
        while active is still ${getOppositeSide(session.args.active)}.`,
      },
    );
  }
}

/** @returns undefined unless an interrupted trial has left its forwarding prepared */
export async function planTrialCleanUp(context: MigrationContext): Promise<Plan | undefined> {
  const steps = (await findForwardingDrift(context)).unwanted.map(removeForwardingStep);
  if (steps.length === 0) return undefined;
  return {
    title: "clean up after the trial",
    operation: { kind: "maintenance" },
    stages: [{ phase: "clean up", steps, quorum: BEST_EFFORT }],
  };
}

async function requirePreviewPasses({ args, progress }: MigrationSession): Promise<void> {
  const preview = await previewMigration(args, { ...progress, urns: [] }, { runsCheckSteps: false });
  if ("problems" in preview) throw new Refusal(preview.problems);
}

async function runUpToPause(session: MigrationSession, relay: Relay): Promise<void> {
  const context = await session.readContext();
  const { runtime, args, history } = context;
  const move = await observeOnce(() => planCutover(context));
  const measurePause = () => {
    session.progress.announce?.("check that the pause would keep its time limit");
    return tryCutover(getRecordedEnsemble(runtime, history.runs, history.active), {
      relay,
      to: getRecordedEnsemble(runtime, history.runs, args.active),
      forwards: move.route?.forwards === true,
      limitMs: args.maxPauseSeconds * 1000,
      log: (line) => showProgress(session.progress, line),
    });
  };
  await executeAndUndo(session, { ...move, stages: selectTrialStages(move) }, measurePause);
}

async function planCutover(context: MigrationContext): Promise<Plan> {
  if (context.args.active === "source") return planLiveRollback(context);
  const { plan, problems } = await prepareMigration(context, "move");
  if (!plan) throw new Refusal(problems);
  return plan;
}

/** Runs the plan with a journal in memory, calls `beforeUndo` if it has succeeded, and undoes the plan in any case. */
async function executeAndUndo(
  { args, runtime, progress, lost }: MigrationSession,
  plan: Plan,
  beforeUndo: () => Promise<void>,
): Promise<void> {
  const entries: Entry[] = [];
  const store: JournalStore = {
    read: async () => entries,
    async append(added) {
      lost.throwIfAborted();
      crashHereIfRequested();
      entries.push(...added);
    },
  };
  const journal = await Journal.begin(
    store,
    { run: `trial-${new Date().getTime()}`, owner: "standby", plan },
    () => new Date(),
  );
  // The phases of a move, and above all "undo", would alarm somebody who has asked for a standby.
  const execution = {
    journal,
    runtime,
    handlers: getOperationHandlers(plan.operation),
    progress: { ...progress, begin: undefined },
  };
  await runAndUndo(
    () => execute({ ...execution, plan }).then(beforeUndo),
    async () => {
      for (const run of reconstructRuns(entries, createStepDescriber(args))) await undoRun(run, execution);
    },
  );
}
