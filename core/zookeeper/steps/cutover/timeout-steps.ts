/**
 * During a live move, no client pings its session on the destination. So the sessions get much longer timeouts there,
 * and the relay keeps them alive (`protocol/timeouts.ts`). These two steps end that: one restores the original timeouts
 * before the cutover, and the other leaves the sessions to their clients afterwards.
 *
 * Both only speed up or complete work that the cutover does anyway, so they do nothing without a running relay.
 */
import { z } from "zod";
import { defineProblem, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { formatServers, type EnsemblePair } from "../../server/ensemble";
import { createAlwaysApplyObserver, defineMoveStep, zxidParam } from "../definition/define-step";
import { mayLeaveDeadSessionsOpen } from "./keep-sessions";
import { getRunningRelay, releaseSessions } from "./running-relay";
import { buildKeptSessionFilter, listEarlierAnswers } from "./session-answers";

const RESTORE_TIMEOUT_MS = 60_000;

export function restoreTimeoutsStep(move: EnsemblePair): Step {
  return restoreTimeouts.step(move, { params: {} });
}

/**
 * Runs before the write pause, because a session's deadline is briefly short after its timeout is restored. If the run
 * were killed at that moment during the cutover, the session would expire before its client could reconnect.
 */
export const restoreTimeouts = defineMoveStep({
  kind: "zk.restoreTimeouts",
  id: "restore session timeouts",
  role: "prepare",
  describe: () => ({ action: "restore the original timeouts of the kept sessions" }),
  observe: createAlwaysApplyObserver("restored", "not restored yet"),
  async apply(context) {
    const relay = getRunningRelay(context.runtime);
    if (!relay) return;
    const isKept = buildKeptSessionFilter(listEarlierAnswers(context));
    if (!(await relay.restoreTimeouts(isKept, RESTORE_TIMEOUT_MS)))
      throw new Refusal([timeoutsNotRestoredProblem(formatServers(context.to))]);
  },
});

const timeoutsNotRestoredProblem = defineProblem("live-timeouts-not-restored", (servers: string) => ({
  where: servers,
  message: `no leader has confirmed that the migrated client sessions have their original timeouts back within ${RESTORE_TIMEOUT_MS / 1000} s.`,
  fix: "Check with `srvr` that these servers have a leader. If they have none, fix the cause that their logs show. Then run the same command again.",
}));

export function detachSessionsStep(move: EnsemblePair): Step {
  return detachSessions.step(move, { params: {} });
}

/**
 * Stops the relay from keeping the sessions alive. Runs once the client port is open and the clients can ping for
 * themselves.
 */
export const detachSessions = defineMoveStep({
  kind: "zk.detachSessions",
  id: "detach sessions",
  role: "cleanup",
  result: z.object({
    /** The sessions that survived the cutover, in decimal. Absent if another process has run the cutover. */
    sessions: z.array(zxidParam).optional(),
    /** Their own timeouts, if the destination leaves dead sessions open. */
    timeoutsMs: z.record(zxidParam, z.int()).optional(),
  }),
  describe: () => ({ action: "stop keeping the clients' sessions alive" }),
  observe: createAlwaysApplyObserver("detached", "not detached yet"),
  async apply({ runtime, to }) {
    const survivors = await releaseSessions(runtime);
    if (!survivors) return {};
    const sessions = [...survivors.keys()].map(String);
    if (!mayLeaveDeadSessionsOpen(to)) return { sessions };
    const entries = [...survivors].map(([session, timeoutMs]) => [String(session), timeoutMs] as const);
    return { sessions, timeoutsMs: Object.fromEntries(entries) };
  },
});
