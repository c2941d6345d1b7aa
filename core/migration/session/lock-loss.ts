/**
 * Ends a session's work when its lock is lost, and chooses the error with which the session then fails.
 *
 * Once the lock is lost, the journal refuses further entries, so no new step begins. The current step may go on for a short
 * *grace period*. After that the session fails without waiting for the step, which counts as killed. The hosts' connections are
 * closed next, so the abandoned work can do nothing more.
 */
import { MigrationError } from "../../engine/errors";
import type { Lock } from "../../journal/lock";
import { LockLost } from "../../journal/lock-errors";
import type { LockRank } from "../../journal/lock-rank";
import type { SessionState } from "../../zookeeper/steps/definition/runtime";

/**
 * A command's grace period lets an aborted cutover still thaw the servers that it reaches. A standby and a recovery get none,
 * because they yield the lock whenever a run of a higher rank asks for it, and must then get out of its way.
 */
const GRACE_MS: Readonly<Record<LockRank, number>> = { command: 5_000, recovery: 0, standby: 0 };

interface HeldLock {
  readonly lock: Lock;
  readonly rank: LockRank;
  /** The state of the session that holds the lock. */
  readonly state: SessionState;
}

/** @throws LockLost if the grace period ends first, or if `work` fails with a MigrationError and the lock turns out to be lost */
export async function runUntilLockLost<T>(
  { lock, rank, state }: HeldLock,
  work: () => Promise<T>,
): Promise<T> {
  const finished = new AbortController();
  const graceExpired = rejectAfterLoss(lock.lost, GRACE_MS[rank], finished.signal);
  try {
    const outcome = work().catch((error: unknown) => throwLockLossOrError(error, lock));
    return await Promise.race([outcome, graceExpired]);
  } catch (error) {
    throw addUndoneFailure(error, state);
  } finally {
    finished.abort();
  }
}

/** Rejects with the reason of the loss, `graceMs` after it. Never settles if `finished` is aborted before that. */
function rejectAfterLoss(lost: AbortSignal, graceMs: number, finished: AbortSignal): Promise<never> {
  return new Promise((_, reject) => {
    const startTimer = () => {
      const timer = setTimeout(() => reject(lost.reason), graceMs);
      finished.addEventListener("abort", () => clearTimeout(timer));
    };
    if (lost.aborted) startTimer();
    lost.addEventListener("abort", startTimer);
    finished.addEventListener("abort", () => lost.removeEventListener("abort", startTimer));
  });
}

/**
 * Rethrows an error of the work. If the lock turns out to be lost, it throws that loss instead, as the probable
 * cause: once another run has claimed a host, steps and undos fail there in many ways, and may leave its server pinned.
 */
async function throwLockLossOrError(error: unknown, lock: Lock): Promise<never> {
  await lock.checkClaims();
  throw lock.lost.aborted && error instanceof MigrationError ? lock.lost.reason : error;
}

/**
 * If a move fails, and the lock is lost while it is being undone, the operator must still learn why the move has failed. For that
 * purpose, `undo-failed-move.ts` keeps the move's error in the session's state during the undo.
 */
function addUndoneFailure(error: unknown, { undoneFailure }: SessionState): unknown {
  if (error instanceof LockLost && undoneFailure)
    return new LockLost(error.hosts, error.wasYielded, undoneFailure);
  return error;
}
