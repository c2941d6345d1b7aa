/** Estimates how long a server needs to write a snapshot, during which its peers wait for at most `initLimit` ticks. */

/** The assumed speed of writing a snapshot. It is low on purpose, so that slow hosts get the warning too. */
const SNAPSHOT_ZNODES_PER_SECOND = 200_000;

/** @param tickTime in milliseconds */
export function estimateSnapshotTicks(znodes: number, tickTime: number): number {
  return (1000 * znodes) / SNAPSHOT_ZNODES_PER_SECOND / tickTime;
}
