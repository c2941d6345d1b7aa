/**
 * Keeps the inactive ensemble replicating the active one: the target before a migration, and the source after it. See
 * docs/guides/standby.md.
 *
 * A standby is a live move whose run stays unfinished after its replicate step. `pulumi up` plans the rest of the move
 * from fresh facts and appends it to that run (`plan/standby.ts`), so elections and new clients in the meantime do not
 * matter. A standby can be killed at any moment, and yields the lock to any other run.
 */
import { setTimeout as pause } from "node:timers/promises";
import { formatActivateCommand, getOppositeSide } from "../../engine/advice";
import { defineProblem, HostUnreachable, MigrationError, Refusal } from "../../engine/errors";
import type { ActiveSide, Move } from "../../engine/operation";
import { showProgress, type Progress } from "../../engine/progress";
import { activate, advise, SAME_COMMAND, UP } from "../../engine/remedy";
import type { Plan } from "../../engine/step";
import { LockLost } from "../../journal/lock";
import { attachArgumentFingerprint } from "../../migration/plan/choices";
import { selectStandbyStages } from "../../migration/plan/standby";
import { planDeferred } from "../../migration/prepare/deferred";
import { prepareMigration } from "../../migration/prepare/migration";
import { planRollback } from "../../migration/prepare/rollback";
import { dropCachedDiscovery, saveMigrationDiscovery } from "../../migration/session/discover";
import { toGoal } from "../../migration/session/goal";
import {
  readMigrationHistory,
  withMigrationRuntime,
  withMigrationSession,
  type MigrationSession,
} from "../../migration/session/open";
import type { Caller } from "../../migration/session/progress";
import { readSituation, requireAllowed } from "../../migration/state/allowed-operations";
import { getMigrationId, type MigrationArgs } from "../../migration/state/args";
import type { MigrationContext } from "../../migration/state/context";
import { findStandbyRun, type History, type OperationRun } from "../../migration/state/history";
import { getRequestedRoute } from "../../migration/state/route";
import { requireOutcomeVerified } from "../../migration/verification/verification";
import { isDivergence } from "../../zookeeper/relay/diverged";
import { VERIFY_INTERVAL_MS, type Relay } from "../../zookeeper/relay/relay";
import { closeServer } from "../../zookeeper/server/closed";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { listServersWithExpiryMode } from "../../zookeeper/server/expiry";
import { formatProgress, replicate } from "../../zookeeper/steps/cutover/replicate";
import { getRunningRelay } from "../../zookeeper/steps/cutover/running-relay";
import { restartFollower } from "../../zookeeper/steps/rehearsal/restart-follower";
import { seed } from "../../zookeeper/steps/seed/seed";
import { isChangeUnfinished } from "../ensemble/ensure";
import { checkBeforeActions, checkMigration, requireOwnEnsembles } from "./checks";
import { runPlanIfDue } from "./move";
import { undoToleratingDestinationFailures, withMoveRecovery } from "./move-recovery";
import { previewMigration } from "./preview";

const LOG_INTERVAL_MS = 60_000;
/** The time between two attempts. It is well below the two minutes for which a 3.4 replica keeps its sessions. */
const RETRY_DELAY_MS = 5_000;

export interface StandbyOptions {
  /** The side that replicates. @default the side that is inactive when the standby begins */
  readonly to?: ActiveSide;
}

interface StandbyState {
  /** How far the current attempt has come, which decides whether its failure is worth another attempt. */
  phase: "connecting" | "copying" | "replicating";
  /** Whether this process has left a standby in the journal. If that is gone, another run has ended it. */
  hasRun: boolean;
}

/**
 * Resolves when there is nothing left to prepare: the data is on that side, the migration is finalized, or another run
 * has taken over or discarded the standby. Until then, it outlasts other runs and network outages, and copies the data
 * again if replication cannot continue.
 *
 * @param loadArgs is called again after each interruption, because another run may have changed the arguments
 * @throws MigrationError if a new copy cannot be made, or if the first attempt cannot take the lock
 */
export async function runStandby(
  loadArgs: () => Promise<MigrationArgs>,
  caller: Caller,
  options: StandbyOptions = {},
): Promise<void> {
  let args = await loadArgs();
  if (args.finalized) return caller.log(FINALIZED_MESSAGE);
  const to = options.to ?? getOppositeSide((await readHistoryWithoutLock(args)).active);
  const state: StandbyState = { phase: "connecting", hasRun: false };
  let lastMessage: string | undefined;
  for (let isFirst = true; ; isFirst = false) {
    try {
      // Look before taking the lock, which a cutover needs again for each consumer that it has paused.
      const reason = findReasonToEnd(await readHistoryWithoutLock(args), to, state);
      if (reason) return caller.log(reason);
      if (!isFirst) args = await loadArgs();
      if ((await attemptStandby({ ...args, active: to }, caller, state)) === "ended") return;
      caller.log("paused: another run has asked for the lock, or the hosts are unreachable");
      lastMessage = undefined;
    } catch (error) {
      const isFinal = state.phase === "copying" || (state.phase === "connecting" && isFirst);
      if (!(error instanceof MigrationError) || isFinal) throw error;
      if (error.message !== lastMessage) caller.log(`${error.message}\nstandby will try again`);
      lastMessage = error.message;
    }
    state.phase = "connecting";
    dropCachedDiscovery(getMigrationId(args));
    await pause(RETRY_DELAY_MS);
  }
}

/** Undoes the standby, in either direction. A process that still runs it yields the lock, and then ends. */
export async function discardStandby(args: MigrationArgs, caller: Caller): Promise<void> {
  if (args.finalized) return caller.log(NO_STANDBY_MESSAGE);
  await withMigrationSession(args, caller, async (session) => {
    const history = await session.readHistory();
    requireAllowed(readSituation(history), { operation: "discard a standby" });
    const standby = findStandbyRun(history);
    if (!standby) return caller.log(NO_STANDBY_MESSAGE);
    const { to } = standby.plan.operation;
    await undoToleratingDestinationFailures(session, standby, { to });
    await requireOutcomeVerified(session);
    caller.log(`the standby is discarded: the ${to} no longer replicates`);
  });
}

function readHistoryWithoutLock(args: MigrationArgs): Promise<History> {
  return withMigrationRuntime(args, (runtime) => readMigrationHistory(runtime, args));
}

function findReasonToEnd(history: History, to: ActiveSide, { hasRun }: StandbyState): string | undefined {
  if (readSituation(history).state === "finalized") return FINALIZED_MESSAGE;
  if (history.active === to) return `the data is on the ${to}: there is nothing to prepare`;
  return hasRun && !findStandbyRun(history)
    ? "another run has taken over or discarded the standby"
    : undefined;
}

/** @param args `active` is the side that replicates */
async function attemptStandby(
  args: MigrationArgs,
  caller: Caller,
  state: StandbyState,
): Promise<"ended" | "lock lost"> {
  try {
    await withMigrationSession(args, { ...caller, yields: true }, async (session) => {
      const reason = findReasonToEnd(await session.readHistory(), args.active, state);
      if (reason) return caller.log(reason);
      await prepareAndReplicate(session, state);
    });
    return "ended";
  } catch (error) {
    if (error instanceof LockLost) return "lock lost";
    throw error;
  }
}

async function prepareAndReplicate(session: MigrationSession, state: StandbyState): Promise<never> {
  const context = await session.readContext();
  const { args, history } = context;
  await checkBeforeActions(context, [{ kind: "move", to: args.active }]);
  const { standby } = history;
  if (standby && toGoal(args).isStillWanted(standby)) await resumeStandby(session, state);
  else await beginStandby(session, state);
  state.phase = "replicating";
  const to = args.active;
  session.progress.log(
    `ready: the ${to} replicates the ${getOppositeSide(to)}. To cut over: ${formatActivateCommand(to)}`,
  );
  try {
    return await keepReplicating(session, session.runtime.ensemble(to));
  } catch (error) {
    // The repeated replicate step fails with this error, which journals it and undoes the standby.
    if (isDivergence(error)) await resumeStandby(session, state);
    throw error;
  }
}

async function resumeStandby(session: MigrationSession, state: StandbyState): Promise<void> {
  const { args } = session;
  const standby = (await session.readHistory()).standby as OperationRun<Move>;
  Object.assign(state, { phase: "replicating", hasRun: true });
  // Without this, a rebooted server would make the run start over, and an unreachable host would undo it.
  if (replicate.findResult({ results: standby.found }) && seed.findResult(standby)) {
    const failures = await restoreReplicas(session, session.runtime.ensemble(args.active));
    const unreachable = failures.find((failure) => failure instanceof HostUnreachable);
    if (unreachable) throw unreachable;
  }
  try {
    await withMoveRecovery(session, args.active, () => session.resume(standby));
  } catch (error) {
    if (!session.lost.aborted) state.hasRun = (await session.readHistory()).standby !== undefined;
    throw error;
  }
}

async function beginStandby(session: MigrationSession, state: StandbyState): Promise<void> {
  const { args, progress } = session;
  const to = args.active;
  Object.assign(state, { phase: "copying", hasRun: false });
  const history = await session.readHistory();
  requireAllowed(readSituation(history, toGoal(args).consumers), { operation: "start a standby" });
  await requireOwnEnsembles({ runtime: session.runtime, args, history });
  if (await isChangeUnfinished(args.target)) throw new Refusal([changeUnfinishedProblem()]);
  const leftOver = history.standby ?? history.pendingMove;
  if (leftOver) await undoToleratingDestinationFailures(session, leftOver, { to });
  await runPlanIfDue(session, planDeferred);

  const context = await session.readContext();
  await checkMigration(context);
  const move = await (to === "target" ? planLiveMigration(context, progress) : planLiveRollback(context));
  const operation: Move = { kind: "move", to, standby: true };
  const plan = attachArgumentFingerprint({ ...move, operation, stages: selectStandbyStages(move) }, args);
  session.lost.throwIfAborted();
  state.hasRun = true;
  await withMoveRecovery(session, to, () => session.run(plan));
}

/** Runs the checks of a preview, so that the standby refuses now what `pulumi up` would refuse on the night. */
async function planLiveMigration(context: MigrationContext, progress: Progress): Promise<Plan> {
  const { runtime, args } = context;
  if (getRequestedRoute(args, "target").strategy !== "live") throw new Refusal([notLiveProblem("target")]);
  const reviewed = { strategy: "live" };
  const preview = await previewMigration(args, { ...progress, urns: [] }, { reviewed });
  if ("problems" in preview) throw new Refusal(preview.problems);
  const { plan, problems } = await prepareMigration(context, "standby", reviewed);
  if (!plan) throw new Refusal(problems);
  const announced = ["Warning", ...(restartFollower.isIn(plan) ? ["Rehearsal"] : [])];
  for (const [label, text] of "summary" in preview ? preview.summary : [])
    if (announced.includes(label)) progress.log(`${label.toLowerCase()}: ${text}`);
  await saveMigrationDiscovery(runtime, args);
  return plan;
}

async function planLiveRollback(context: MigrationContext): Promise<Plan> {
  const { plan, route } = await planRollback(context);
  if (route.strategy !== "live") throw new Refusal([notLiveProblem("source")]);
  return plan;
}

/** @throws MigrationError when replication fails or the lock is lost */
async function keepReplicating(session: MigrationSession, replica: Ensemble): Promise<never> {
  const { runtime, progress } = session;
  const relay = getRunningRelay(runtime);
  if (!relay)
    throw new MigrationError(
      "standby-stopped",
      `the standby has ended: new writes are no longer replicated to the ${replica.side}. To resume the standby, run the same command again.`,
    );
  const ended = relay.waitUntilEnded();
  ended.catch(() => undefined);
  for (;;) {
    const before = sampleProgress(relay);
    for (let waitedMs = 0; waitedMs < LOG_INTERVAL_MS; waitedMs += VERIFY_INTERVAL_MS) {
      const interval = pause(VERIFY_INTERVAL_MS, undefined, { signal: runtime.ending }).catch(
        () => undefined,
      );
      await Promise.race([ended, interval]);
      session.lost.throwIfAborted();
      await relay.verifyIfDue();
    }
    for (const { message } of await restoreReplicas(session, replica)) progress.log(message);
    showProgress(progress, formatProgress(before, sampleProgress(relay)));
  }
}

/**
 * Restores the firewall rule and restarts the server on each host, both of which a reboot loses.
 * @returns the errors of the hosts on which that failed
 */
async function restoreReplicas(session: MigrationSession, replica: Ensemble): Promise<MigrationError[]> {
  const suspendsExpiry =
    seed.findResult((await session.readHistory()).standby)?.hasExpiring ??
    (await listServersWithExpiryMode(replica, "suspended")).length > 0;
  const failures = replica.servers.map(async (server) => {
    try {
      await closeServer(server);
      await server.start({ suspendsExpiry });
      return [];
    } catch (error) {
      if (!(error instanceof MigrationError)) throw error;
      return [error];
    }
  });
  return (await Promise.all(failures)).flat();
}

function sampleProgress(relay: Relay) {
  return { ...relay.progress(), at: performance.now() };
}

const NO_STANDBY_MESSAGE = "there is no standby to discard";
const FINALIZED_MESSAGE = "the migration is finalized: there is nothing to prepare";

const changeUnfinishedProblem = defineProblem("standby-during-change", () => ({
  where: "standby",
  message:
    "an earlier pulumi up that changed the target ensemble has failed or was interrupted. A standby would keep it from being finished.",
  ...advise`Finish the change with ${UP}, and run ${SAME_COMMAND} again. A rollback needs neither the change nor a standby.`,
}));

const notLiveProblem = defineProblem("standby-not-possible", (to: ActiveSide) => ({
  where: "standby",
  message:
    to === "target"
      ? "a standby (continuous replication to the target before the cutover) needs the migration's strategy argument to be auto or live."
      : "a standby needs a live rollback. That is impossible after a migration by snapshot, if the target has no leader, " +
        "if a host cannot be reached, or if the source is standalone or has lost members.",
  ...advise`The move also works without a standby, and then copies the data first: ${activate(to)}`,
}));
