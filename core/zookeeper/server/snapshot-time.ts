/** Estimates how long a server needs to write a snapshot, during which its peers wait for at most `initLimit` ticks. */

/** A cautious estimate. */
const SNAPSHOT_ZNODES_PER_SECOND = 200_000;

/** @param tickTime in milliseconds */
export function estimateSnapshotTicks(znodes: number, tickTime: number): number {
  return (1000 * znodes) / SNAPSHOT_ZNODES_PER_SECOND / tickTime;
}
