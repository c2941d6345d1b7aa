/** Sends a request of the migration's lock (`lock.ts`) to every host, and decides whether it has succeeded on enough of them. */
import type { MigrationError } from "../engine/errors";
import type { Host } from "../host/contract";
import { LockHeld, LockLost, LockUnavailable } from "./lock-errors";
import { isQuorum } from "./quorum";

/** The outcome of a request to one host. Lists of these keep the order of the hosts, in which the source's come first. */
export type Attempt<Value> = { readonly host: Host } & (
  { readonly succeeded: true; readonly value: Value } | { readonly succeeded: false; readonly error: Error }
);

export function tryOnEachHost<Value>(
  hosts: readonly Host[],
  request: (host: Host) => Promise<Value>,
): Promise<Attempt<Value>[]> {
  const tryOnHost = async (host: Host): Promise<Attempt<Value>> => {
    try {
      return { host, succeeded: true, value: await request(host) };
    } catch (error) {
      return { host, succeeded: false, error: error as Error };
    }
  };
  return Promise.all(hosts.map(tryOnHost));
}

/**
 * Whether this run has a quorum of all hosts, and no other run may have the lock of a single ensemble. A change of one ensemble
 * locks only that ensemble's hosts. With 3 source and 3 target hosts, it may hold two target hosts while a migration gets the
 * other four, so a quorum alone would let both runs go on.
 */
export function hasExclusiveQuorum(attempts: readonly Attempt<unknown>[], sourceHostCount: number): boolean {
  const sourceAttempts = attempts.slice(0, sourceHostCount);
  const targetAttempts = attempts.slice(sourceHostCount);
  if (mayBelongToAnotherRun(sourceAttempts) || mayBelongToAnotherRun(targetAttempts)) return false;
  const votes = attempts.map(({ succeeded }) => succeeded);
  return isQuorum(votes, sourceHostCount);
}

/**
 * Whether another run holds at least as many hosts of one ensemble as this run does. Hosts that neither holds do not count,
 * because a run that replaces dead members does not lock them, and so may hold fewer than half of all.
 */
function mayBelongToAnotherRun(attempts: readonly Attempt<unknown>[]): boolean {
  const heldByAnother = listFailures(attempts).filter((error) => error instanceof LockHeld).length;
  const heldByThisRun = attempts.filter(({ succeeded }) => succeeded).length;
  return heldByAnother > 0 && heldByAnother >= heldByThisRun;
}

/** A conflict with another run is reported in preference to hosts that have failed. */
export function explainMissingQuorum(attempts: readonly Attempt<unknown>[]): MigrationError {
  const failures = listFailures(attempts);
  const conflict = failures.find((failure) => failure instanceof LockHeld || failure instanceof LockLost);
  const hosts = attempts.map(({ host }) => host);
  return conflict ?? new LockUnavailable(hosts, failures);
}

function listFailures(attempts: readonly Attempt<unknown>[]): Error[] {
  return attempts.filter((attempt) => !attempt.succeeded).map(({ error }) => error);
}
