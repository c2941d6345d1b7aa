/**
 * The two steps around the cutover that give kept sessions their own timeouts back (`timeouts.ts`).
 *
 * Both only hasten or complete what the cutover does by itself, so they have nothing to do without a running relay.
 */
import { z } from "zod";
import { defineProblem, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineMoveStep, runsOnce, zxidParam } from "../definition/define-step";
import { formatServers, type FromTo } from "../../server/ensemble";
import { keptIn } from "./kept-sessions";
import { releaseSessions, runningRelay } from "./running";

const RESTORE_TIMEOUT_MS = 60_000;

export function restoreTimeoutsStep(move: FromTo): Step {
  return restoreTimeouts.step(move, { params: {} });
}

/**
 * Runs before the pause, because a session's deadline is short for a moment after its timeout was restored. If the run
 * were killed at that moment of the cutover, the session would expire before its client is let in.
 */
export const restoreTimeouts = defineMoveStep({
  kind: "zk.restoreTimeouts",
  id: "restore session timeouts",
  role: "prepare",
  params: z.object({}),
  describe: () => ({ action: "give the sessions that are kept their own timeouts back" }),
  observe: runsOnce("restored", "not restored yet"),
  async apply(context) {
    const relay = runningRelay(context.runtime);
    if (relay && !(await relay.restoreTimeouts(keptIn(context), RESTORE_TIMEOUT_MS)))
      throw new Refusal([timeoutsNotRestored(formatServers(context.to))]);
  },
});

const timeoutsNotRestored = defineProblem("live-timeouts-not-restored", (servers: string) => ({
  where: servers,
  found: `no leader that confirmed the sessions' timeouts within ${RESTORE_TIMEOUT_MS / 1000} s`,
  expected: "an ensemble that commits the relay's requests",
  fix: "Look at `srvr` and the log of each of these servers, and run the same command again.",
}));

export function handOverSessionsStep(move: FromTo): Step {
  return handOverSessions.step(move, { params: {} });
}

/** Runs once clients are let in. Until then, the relay has kept their sessions alive. */
export const handOverSessions = defineMoveStep({
  kind: "zk.detachSessions",
  id: "detach sessions",
  role: "cleanup",
  params: z.object({}),
  /** The sessions that survived the cutover, in decimal. Absent if another process has run the cutover. */
  result: z.object({ sessions: z.array(zxidParam).optional() }),
  describe: () => ({ action: "leave it to the clients to keep their sessions alive" }),
  observe: runsOnce("handed over", "not handed over yet"),
  apply: async ({ runtime }) => ({ sessions: (await releaseSessions(runtime))?.map(String) }),
});
