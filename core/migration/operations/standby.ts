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
import { moveTo, formatOperation } from "../../engine/operation";
import type { Progress } from "../../engine/progress";
import { show } from "../../engine/progress";
import { markClosed } from "../../zookeeper/server/disable";
import type { Server } from "../../zookeeper/server/ensemble";
import { formatProgress } from "../../zookeeper/steps/cutover/follow-step";
import { closeAgain } from "../../zookeeper/server/port-rule";
import type { Relay } from "../../zookeeper/relay/relay";
import { runningRelay } from "../../zookeeper/steps/cutover/running";
import type { MigrationArgs } from "../state/args";
import { withChoices } from "../plan/choices";
import { goalOf } from "../session/goal";
import type { History } from "../state/history";
import { readHistory } from "../state/history";
import { howToMove } from "../state/next";
import { isUnused } from "../state/unused";
import { guard, undoHarmless } from "./guard";
import { guardedBy, runIfDue } from "./move";
import { planDeferred } from "../plan/deferred";
import { planRollback } from "../plan/rollback";
import { withMigrationSession } from "../session/open";
import type { Caller } from "../session/progress";
import type { Session } from "../session/session";
import { restoreTimeouts } from "../../zookeeper/steps/cutover/timeout-steps";
import { serversWith } from "../../zookeeper/server/expiry";

/** The standby stops before the fence, where the write pause would begin. */
const WAITS = { before: "fence" } as const;
const SAY_EVERY_MS = 60_000;

/**
 * Resolves only if there is no rollback to prepare, because the data is on the source or the migration is finalized.
 * @throws MigrationError if the source cannot replicate, or another run has taken over
 */
export async function standBy(asked: MigrationArgs, caller: Caller): Promise<void> {
  const args = { ...asked, active: "source", finalized: false } as const;
  await withMigrationSession(args, { ...caller, yields: true }, async (session) => {
    const history = readHistory(await session.runs());
    if (history.finalized) return caller.say("the migration is finalized: there is no rollback to prepare");
    if (history.active === "source") return caller.say("the data is on the source: nothing to prepare");
    if (history.pendingMove) throw new Refusal([halfDone(history.pendingMove.plan.operation)]);
    await runIfDue(session, args, planDeferred);
    await prepare(session, args, history);
    caller.say("ready: the source follows, and pulumi up or pulumi destroy can roll back at any time");
    await followUntilTaken(session);
  });
}

async function prepare(session: Session, args: MigrationArgs, history: History): Promise<void> {
  const { runtime } = session;
  const { standby } = history;
  const guarded = guardedBy(args, "source");
  if (standby && goalOf(args).isStillWanted(standby)) {
    await guard(session, guarded, () => session.resume(standby, WAITS));
    return;
  }
  if (standby) await undoHarmless(session, standby, guarded.destinationHosts);
  const how = await howToMove(history, "source", () => isUnused({ runtime, args, history }));
  if (how.kind === "undo") throw new Refusal([UNUSED]);
  const { plan, route } = await planRollback({ runtime, args, history });
  if (route.strategy !== "live") throw new Refusal([CANNOT_FOLLOW]);
  const operation: Move = { ...moveTo("source"), standby: true };
  // Sessions need their extended timeouts for as long as the standby lasts, so only the cutover restores them.
  const stages = plan.stages.filter((stage) => !restoreTimeouts.isIn({ stages: [stage] }));
  await guard(session, guarded, () => session.run(withChoices({ ...plan, operation, stages }, args), WAITS));
}

/** @throws MigrationError when another run takes over, or replication fails */
async function followUntilTaken(session: Session): Promise<never> {
  const { runtime, progress } = session;
  const following = runtime.ensemble("source");
  const relay = runningRelay(runtime);
  if (!relay)
    throw new MigrationError(
      "standby-stopped",
      "the source no longer replicates. Run the same command again.",
    );
  const ended = relay.ended();
  ended.catch(() => undefined);
  for (;;) {
    const before = seenNow(relay);
    const minute = pause(SAY_EVERY_MS, undefined, { signal: session.lost }).catch(() => undefined);
    await Promise.race([ended, minute]);
    session.lost.throwIfAborted();
    const suspendsExpiry = (await serversWith(following, "suspended")).length > 0;
    await Promise.all(following.servers.map((server) => keepUp(server, suspendsExpiry, progress)));
    show(progress, formatProgress(before, seenNow(relay)));
  }
}

/** Restores the firewall rule and restarts the server, both of which a reboot loses. */
async function keepUp(server: Server, suspendsExpiry: boolean, { say }: Progress): Promise<void> {
  try {
    await closeAgain(server);
    await markClosed(server.endpoint);
    await server.start({ follows: true, suspendsExpiry });
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    say(error.message);
  }
}

function seenNow(relay: Relay) {
  return { ...relay.progress(), at: performance.now() };
}

const halfDone = defineProblem("standby-during-move", (operation: Move) => ({
  where: "standby",
  found: `a ${formatOperation(operation)} that is half done`,
  expected: "a target that serves",
  fix: "Run pulumi up first.",
}));

const UNUSED: Problem = {
  code: "standby-target-unused",
  where: "standby",
  found: "a target that nobody has used yet",
  expected: "consumers that write there",
  fix: "Nothing to prepare: pulumi destroy restarts the source on its own files, within seconds.",
};

const CANNOT_FOLLOW: Problem = {
  code: "standby-not-possible",
  where: "standby",
  found:
    "a migration that was moved by snapshot, a target without a leader, a host that cannot be reached, or a source that is standalone or has a quorum login",
  expected: "strategy live or auto, a target that serves, and all hosts",
  fix: "Rolling back works without standby, too: pulumi destroy prepares it first.",
};
