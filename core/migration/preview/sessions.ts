/**
 * Words the row of a preview that says how often clients are disconnected, and whether their ZooKeeper sessions survive. It
 * reports what the plan has decided. Pure.
 */
import type { Run } from "../../engine/journal";
import { movesWholeEnsemble, type Route } from "../../engine/route";
import type { Plan } from "../../engine/step";
import type { Row } from "../../report/model";
import { keepSessions } from "../../zookeeper/steps/cutover/keep-sessions";
import { resumeFollowerExpiry } from "../../zookeeper/steps/cutover/resume-expiry";
import { restartFollower } from "../../zookeeper/steps/rehearsal/restart-follower";
import { findTtlRestartTask } from "../declared-consumers";
import type { MigrationArgs } from "../inputs/args";
import { listConsumersStoppedBy } from "../state/consumer-state";
import { readMoveState } from "../state/move-state";
import { MOVE_STATES } from "../state/state-table";

export const SESSIONS_KEPT: Row = ["Sessions", "are kept"];

export const SESSIONS_AFTER_FINALIZING: Row = [
  "Sessions",
  "are kept, except those of clients that need the old addresses to reach the target",
];

export const SESSIONS_AFTER_REPOINTING: Row = [
  "Sessions",
  "of the consumer end as it is repointed; other clients keep theirs",
];

/**
 * Counts what ZooKeeper does to its clients. A consumer's own restart or reload is in that consumer's row.
 * @param options.rehearses whether one follower of the source is restarted before the move, to test the rollback
 */
export function formatDisconnectionRow(
  args: MigrationArgs,
  plan: Plan,
  { rehearses }: { readonly rehearses: boolean },
): Row {
  const { route } = plan;
  if (!route || !movesWholeEnsemble(route))
    return ["Disconnects", "only the consumers, whose sessions end; other clients keep theirs"];
  const count = restartsLeader(args, plan) ? `twice: at the cutover, and ${AT_TTL_RESTART}` : "once";
  const rehearsal = rehearses ? ", plus once if on the rehearsed follower" : "";
  const sessions = describeSessionsAtCutover(plan, route);
  const consequences = `${rehearsal}; elected leaders step down`;
  if (keepSessions.isIn(plan) && route.forwards)
    return ["Disconnects", `each client ${count}${consequences}; ${sessions}`];
  // If sessions end, the row says so first, because Pulumi's confirmation prompt may have room for only its beginning.
  return ["Disconnects", `${sessions}; each client ${count}${consequences}`];
}

/** Leaves out what the interrupted run has already done to the clients. */
export function formatResumptionRow(args: MigrationArgs, run: Run): Row {
  if (readMoveState(run) !== "committed") {
    const rehearses = restartFollower.isIn(run.plan) && !restartFollower.findResult(run);
    return formatDisconnectionRow(args, run.plan, { rehearses });
  }
  const who = restartsLeader(args, run.plan) ? `each client ${AT_TTL_RESTART}` : "no client again";
  return ["Disconnects", `${who}; the cutover is over, and the sessions that it has kept stay`];
}

/** @param options.usesOlderData whether the undo restarts the servers on older data */
export function formatUndoRow(run: Run, { usesOlderData }: { readonly usesOlderData: boolean }): Row {
  if (usesOlderData) return ["Sessions", "all end"];
  if (run.outcome === "done") return SESSIONS_AFTER_UNDONE_MOVE;
  const { writes } = MOVE_STATES[readMoveState(run)];
  return writes === "continue"
    ? SESSIONS_KEPT
    : ["Sessions", "are kept, unless they have timed out in the pause"];
}

/** Only a move that has left the source serving can be undone once it has finished. */
const SESSIONS_AFTER_UNDONE_MOVE: Row = ["Sessions", "are kept on the source, which has never stopped"];

const AT_TTL_RESTART = "when the leader restarts for TTL znodes, which postponeTtlRestart puts off";

/** Whether `up` restarts the new leader after a live move, so that it deletes TTL znodes on time (`resume-expiry.ts`). */
function restartsLeader(args: MigrationArgs, plan: Plan): boolean {
  return resumeFollowerExpiry.isIn(plan) && findTtlRestartTask(args) === undefined;
}

/**
 * Says which sessions survive. The step in `zookeeper/steps/cutover/keep-sessions.ts` hands them to the destination.
 */
function describeSessionsAtCutover(plan: Plan, { forwards }: Route): string {
  if (!keepSessions.isIn(plan)) return "all sessions end";
  if (!forwards) return "sessions end, except those of other clients that know both ensembles";
  const stopped = listConsumersStoppedBy(plan);
  return stopped.length > 0
    ? `sessions are kept, except those of ${stopped.join(", ")}`
    : "sessions are kept";
}
