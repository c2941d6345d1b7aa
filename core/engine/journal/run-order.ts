/**
 * Puts the runs of a journal in order. Operators' clocks may be wrong, so runs are ordered by the `number` in their `begin` entry,
 * which counts the runs before them.
 *
 * A _standby_, the first part of a live move, has to change its place in that order. Other runs may take place while it waits, and
 * it must come after them once its _continuation_, the rest of the move, has begun. The continuation has a `begin` entry with a
 * number, but is appended to the standby, and so adds no run. If its number is 5, the next new run therefore gets 5 too. The move
 * belongs just before that run, and gets a fraction:
 *
 *     4      the last run before the continuation
 *     4.5    the continued move, or its continuation alone if that was undone
 *     4.75   the standby that remains after such an undo, which is still the migration's current move
 *     5      the next new run
 */
import type { Run } from "./run";

export function numberContinuedMove(continuationNumber: number): number {
  return continuationNumber - 0.5;
}

export function numberRemainingStandby(continuationNumber: number): number {
  return continuationNumber - 0.25;
}

/** Sorts the oldest run first. Runs with equal numbers are sorted by time. */
export function compareRuns(a: Run, b: Run): number {
  const byNumber = a.number - b.number;
  if (byNumber !== 0) return byNumber;
  return a.begun < b.begun ? -1 : 1;
}
