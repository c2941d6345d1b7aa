/**
 * Keeps the old ensemble warm after a migration by preparing a live rollback and replicating the new ensemble to it. To
 * roll back, `pulumi up` or `pulumi destroy` resumes this run at the fence. See docs/standby.md.
 *
 * Like every run, a standby can be killed at any moment. It yields its lock to any other run, and then exits.
 */
import { setTimeout as pause } from "node:timers/promises";
import { defineProblem, type Problem } from "../../engine/errors";
import { Refusal, MigrationError } from "../../engine/errors";
import type { Move } from "../../engine/operation";
import { createMoveOperation, formatOperation } from "../../engine/operation";
import type { Progress } from "../../engine/progress";
import { showProgress } from "../../engine/progress";
import { markPortClosed } from "../../zookeeper/server/disable";
import type { Server } from "../../zookeeper/server/ensemble";
import { formatProgress } from "../../zookeeper/steps/cutover/replicate";
import { ensureClientPortClosed } from "../../zookeeper/server/port-rule";
import type { Relay } from "../../zookeeper/relay/relay";
import { getRunningRelay } from "../../zookeeper/steps/cutover/running-relay";
import type { MigrationArgs } from "../state/args";
import { attachArgumentFingerprint } from "../plan/choices";
import { toGoal } from "../session/goal";
import type { History } from "../state/history";
import { readHistory } from "../state/history";
import { chooseMoveMethod } from "../state/next";
import { isTargetUnused } from "../state/unused";
import { withMoveRecovery, undoToleratingDestinationFailures } from "./move-recovery";
import { buildRecoveryOptions, runPlanIfDue } from "./move";
import { planDeferred } from "../plan/deferred";
import { planRollback } from "../plan/rollback";
import { withMigrationSession } from "../session/open";
import type { Caller } from "../session/progress";
import type { Session } from "../session/session";
import { restoreTimeouts } from "../../zookeeper/steps/cutover/timeout-steps";
import { listServersWithExpiryMode } from "../../zookeeper/server/expiry";

/** The standby stops before the fence, where the write pause would begin. */
const UNTIL_FENCE = { before: "fence" } as const;
const LOG_INTERVAL_MS = 60_000;

/**
 * Resolves only if there is no rollback to prepare, because the data is on the source or the migration is finalized.
 * @throws MigrationError if the source cannot replicate, or another run has taken over
 */
export async function runStandby(asked: MigrationArgs, caller: Caller): Promise<void> {
  const args = { ...asked, active: "source", finalized: false } as const;
  await withMigrationSession(args, { ...caller, yields: true }, async (session) => {
    const history = readHistory(await session.runs());
    if (history.finalized) return caller.log("the migration is finalized: there is no rollback to prepare");
    if (history.active === "source") return caller.log("the data is on the source: nothing to prepare");
    if (history.pendingMove) throw new Refusal([unfinishedMoveProblem(history.pendingMove.plan.operation)]);
    await runPlanIfDue(session, args, planDeferred);
    await prepareRollback(session, args, history);
    caller.log("ready: the source follows, and pulumi up or pulumi destroy can roll back at any time");
    await replicateUntilTakeover(session);
  });
}

async function prepareRollback(session: Session, args: MigrationArgs, history: History): Promise<void> {
  const { runtime } = session;
  const { standby } = history;
  const guarded = buildRecoveryOptions(args, "source");
  if (standby && toGoal(args).isStillWanted(standby)) {
    await withMoveRecovery(session, guarded, () => session.resume(standby, UNTIL_FENCE));
    return;
  }
  if (standby) await undoToleratingDestinationFailures(session, standby, guarded.destinationHosts);
  const how = await chooseMoveMethod(history, "source", () => isTargetUnused({ runtime, args, history }));
  if (how.kind === "undo") throw new Refusal([TARGET_UNUSED_PROBLEM]);
  const { plan, route } = await planRollback({ runtime, args, history });
  if (route.strategy !== "live") throw new Refusal([CANNOT_REPLICATE_PROBLEM]);
  const operation: Move = { ...createMoveOperation("source"), standby: true };
  // Drop the stage that restores the session timeouts. Sessions need the extended timeouts for as long as the standby
  // lasts, so only the cutover restores them.
  const stages = plan.stages.filter((stage) => !restoreTimeouts.isIn({ stages: [stage] }));
  await withMoveRecovery(session, guarded, () =>
    session.run(attachArgumentFingerprint({ ...plan, operation, stages }, args), UNTIL_FENCE),
  );
}

/** @throws MigrationError when another run takes over, or replication fails */
async function replicateUntilTakeover(session: Session): Promise<never> {
  const { runtime, progress } = session;
  const replica = runtime.ensemble("source");
  const relay = getRunningRelay(runtime);
  if (!relay)
    throw new MigrationError(
      "standby-stopped",
      "the source no longer replicates. Run the same command again.",
    );
  const ended = relay.waitUntilEnded();
  ended.catch(() => undefined);
  for (;;) {
    const before = sampleProgress(relay);
    const minute = pause(LOG_INTERVAL_MS, undefined, { signal: session.lost }).catch(() => undefined);
    await Promise.race([ended, minute]);
    session.lost.throwIfAborted();
    const suspendsExpiry = (await listServersWithExpiryMode(replica, "suspended")).length > 0;
    await Promise.all(replica.servers.map((server) => keepReplicaRunning(server, suspendsExpiry, progress)));
    showProgress(progress, formatProgress(before, sampleProgress(relay)));
  }
}

/** Restores the firewall rule and restarts the server, both of which a reboot loses. */
async function keepReplicaRunning(
  server: Server,
  suspendsExpiry: boolean,
  { log: say }: Progress,
): Promise<void> {
  try {
    await ensureClientPortClosed(server);
    await markPortClosed(server.endpoint);
    await server.start({ isReplicating: true, suspendsExpiry });
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    say(error.message);
  }
}

function sampleProgress(relay: Relay) {
  return { ...relay.progress(), at: performance.now() };
}

const unfinishedMoveProblem = defineProblem("standby-during-move", (operation: Move) => ({
  where: "standby",
  found: `a ${formatOperation(operation)} that is half done`,
  expected: "a target that serves",
  fix: "Run pulumi up first.",
}));

const TARGET_UNUSED_PROBLEM: Problem = {
  code: "standby-target-unused",
  where: "standby",
  found: "a target that nobody has used yet",
  expected: "consumers that write there",
  fix: "Nothing to prepare: pulumi destroy restarts the source on its own files, within seconds.",
};

const CANNOT_REPLICATE_PROBLEM: Problem = {
  code: "standby-not-possible",
  where: "standby",
  found:
    "a migration that was moved by snapshot, a target without a leader, a host that cannot be reached, or a source that is standalone or has a quorum login",
  expected: "strategy live or auto, a target that serves, and all hosts",
  fix: "Rolling back works without standby, too: pulumi destroy prepares it first.",
};
