/** How long an attempt at a live cutover may pause writes. Session deadlines keep running while the servers are frozen. */
import { DEFAULT_MAX_PAUSE_SECONDS } from "../../../arguments/move-options";

/**
 * How many times longer than the pause a session's timeout must be. An idle client pings after a third of its timeout,
 * and gives up on its server after two thirds (`ClientCnxn.SendThread`). If the servers are frozen just before a ping,
 * only the third in between is left.
 */
export const SESSION_TIMEOUT_TO_PAUSE_RATIO = 3;

/** Few cutovers could finish in less. Only a `tickTime` below ZooKeeper's usual one allows a session that would need less. */
const MIN_LIMIT_MS = 1_000;

/**
 * Lowers the limit so that an aborted attempt expires no session. A limit above the default stays as it is, because the
 * operator has raised it for slow hosts, on which no shorter attempt succeeds.
 */
export function computePauseLimitMs(maxPauseSeconds: number, shortestTimeoutMs: number): number {
  const configuredMs = maxPauseSeconds * 1000;
  if (maxPauseSeconds > DEFAULT_MAX_PAUSE_SECONDS) return configuredMs;
  return Math.min(
    configuredMs,
    Math.max(MIN_LIMIT_MS, Math.floor(shortestTimeoutMs / SESSION_TIMEOUT_TO_PAUSE_RATIO)),
  );
}
