/**
 * The action `move`: observes the hosts, checks them, plans a migration or a rollback, and runs the plan.
 *
 * If a standby (`standby.ts`) has copied the data in advance, the plan is appended to the standby's run. A failed plan is
 * undone by `withUndoOnFailure`. It is then planned again if only its copy was out of date, or if a rollback can do without live
 * replication.
 */
import { getErrorText, Refusal } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import { observeOnce } from "../../../engine/observation";
import type { ActiveSide, Move } from "../../../engine/operation";
import type { Route } from "../../../engine/route";
import type { Plan } from "../../../engine/step";
import { mayHaveWritten } from "../../../migration/declared-consumers";
import { isTargetUnused } from "../../../migration/declared-consumers/target-unused";
import { saveMigrationDiscovery } from "../../../migration/discovery/saved-values";
import { mayFallBack } from "../../../migration/inputs/rollback-route";
import { requestsWholeEnsemble, type ReviewedChoices } from "../../../migration/inputs/route";
import { attachArgumentFingerprint } from "../../../migration/plan/choices";
import { prepareMigration } from "../../../migration/prepare/migration";
import { planRollback } from "../../../migration/prepare/rollback";
import { summarizeFacts } from "../../../migration/preview/review";
import type { MigrationSession } from "../../../migration/session/open";
import type { MigrationContext } from "../../../migration/state/context";
import { chooseMoveMethod } from "../../../migration/state/move-method";
import type { OperationRun } from "../../../migration/state/operation-run";
import { isRepointed } from "../../../migration/state/state-table";
import { repointConsumer } from "../../repoint/repoint";
import { withUndoOnFailure } from "../failed-move";
import { continueOrCopyAgain, isUndoneAsOutdated, logFindings } from "../outdated-copy";
import { prepareContinuation } from "../replicas";
import { isReplicationRefusal } from "../replication-refusal";
import { undoToleratingDestinationFailures } from "../undo";
import { undoPendingMove } from "./undo-move";

interface MoveRequest {
  readonly to: ActiveSide;
  /** The choices of the move's preview. Without them, the move chooses by itself. */
  readonly reviewed: ReviewedChoices | undefined;
}

/** @returns the run of the move, or undefined if undoing the last migration was enough */
export async function runMove(session: MigrationSession, request: MoveRequest): Promise<Run | undefined> {
  const { to } = request;
  const initial = await session.readContext();
  const method = await chooseMoveMethod(initial.history, to, () => isTargetUnused(initial));
  if (method.kind === "undo") {
    session.progress.log(
      "nobody has used the target yet: the source continues with its own, unchanged files",
    );
    for (const run of initial.history.interruptedRepointings) await session.undoRun(run);
    await undoToleratingDestinationFailures(session, method.run, { to: "target" });
    return undefined;
  }
  const context = await repointConsumersStartedWhileFenced(session, initial, to);
  if (to === "target") return moveToTarget(session, context, request);
  return moveToSource(session, context, request);
}

/** Migrates. If the standby's copy turns out to be outdated, the move is planned again without it. */
async function moveToTarget(
  session: MigrationSession,
  context: MigrationContext,
  request: MoveRequest,
): Promise<Run | undefined> {
  const plan = await planMigrationOrRefuse(context, request.reviewed);
  await saveMigrationDiscovery(session.runtime, session.args);
  const { standby } = context.history;
  const migrate = () => executePlan(session, plan, { to: "target", standby });
  if (!standby) return migrate();
  return continueOrCopyAgain(session, {
    continueMove: migrate,
    ifCopyOutdated: () => runMove(session, request),
  });
}

/**
 * Rolls back, in one of three ways:
 * - without a standby: as a new run
 * - live, with a standby: as the rest of the standby's run
 * - by another strategy, with a standby: the standby is undone, and the rollback is planned again
 */
async function moveToSource(
  session: MigrationSession,
  context: MigrationContext,
  request: MoveRequest,
): Promise<Run | undefined> {
  const { reviewed } = request;
  const { standby } = context.history;
  const rollback = await observeOnce(() => planRollback(context, { reviewed }));
  if (!standby) return rollBackWithoutStandby(session, rollback, reviewed);
  if (rollback.route.strategy === "live")
    return rollBackFromStandby(session, { plan: rollback.plan, standby }, request);
  // Only a live rollback can continue a standby.
  await undoPendingMove(session, standby);
  return runMove(session, request);
}

/** If only live replication is refused, rolls back by snapshot where that is allowed. */
async function rollBackWithoutStandby(
  session: MigrationSession,
  { plan, route }: { readonly plan: Plan; readonly route: Route },
  reviewed: ReviewedChoices | undefined,
): Promise<Run> {
  const { args, progress } = session;
  try {
    return await executePlan(session, plan, { to: "source", standby: undefined });
  } catch (error) {
    if (!isReplicationRefusal(error) || !mayFallBack(args, route, reviewed)) throw error;
    progress.log(getErrorText((error as Error).cause));
    progress.log("live replication is not possible: rolling back by snapshot instead");
    const bySnapshot = await planRollback(await session.readContext(), { allowsLive: false });
    return executePlan(session, bySnapshot.plan, { to: "source", standby: undefined });
  }
}

/** Continues the standby. If its copy cannot be used, the rollback is planned again without it. */
async function rollBackFromStandby(
  session: MigrationSession,
  { plan, standby }: { readonly plan: Plan; readonly standby: OperationRun<Move> },
  request: MoveRequest,
): Promise<Run | undefined> {
  try {
    return await executePlan(session, plan, { to: "source", standby });
  } catch (error) {
    const isCopyUnusable = isReplicationRefusal(error) || isUndoneAsOutdated(error);
    if (!isCopyUnusable) throw error;
    logFindings(session, error as Error);
    session.progress.log("the standby is out of date: copying the data again");
    return runMove(session, request);
  }
}

/** Runs the plan as a new run, or as the rest of the standby's. */
async function executePlan(
  session: MigrationSession,
  planned: Plan,
  { to, standby }: { readonly to: ActiveSide; readonly standby: OperationRun<Move> | undefined },
): Promise<Run> {
  const plan = attachArgumentFingerprint(planned, session.args);
  if (!standby) return withUndoOnFailure(session, to, () => session.run(plan));
  await prepareContinuation(session, standby);
  return withUndoOnFailure(session, to, () => session.continueStandby(standby, plan));
}

/** @throws Refusal if a preflight check fails */
async function planMigrationOrRefuse(context: MigrationContext, reviewed?: ReviewedChoices): Promise<Plan> {
  const { plan, problems, route, ...facts } = await observeOnce(() =>
    prepareMigration(context, "move", reviewed),
  );
  if (!plan) throw new Refusal(problems);
  return { ...plan, found: summarizeFacts(context.args, facts, route) };
}

/**
 * A consumer that the last move left fenced may have been restarted by its host, and be writing to the abandoned side.
 * A move to that side would overwrite those writes, so the consumer's repointing, which copies them, is finished first.
 * @returns the updated context
 */
async function repointConsumersStartedWhileFenced(
  session: MigrationSession,
  context: MigrationContext,
  to: ActiveSide,
): Promise<MigrationContext> {
  const { args, history } = context;
  // Nothing to finish after a whole-ensemble move: the abandoned side does not serve, so no consumer can write there.
  if (requestsWholeEnsemble(args)) return context;
  const migration = { ...args, active: history.active };
  let hasRepointed = false;
  for (const consumer of args.consumers) {
    if (isRepointed(history.getConsumerState(consumer.name))) continue;
    if (!(await mayHaveWritten(context, consumer, to))) continue;
    session.progress.log(
      `${consumer.name} was started on the ${to} after the last move: that move is finished first, so that nothing it wrote is lost`,
    );
    await repointConsumer(session, { consumer, migration, to: history.active });
    hasRepointed = true;
  }
  return hasRepointed ? session.readContext() : context;
}
