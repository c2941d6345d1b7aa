/**
 * Measures how long the clients of a move could not write, for the commit (`commit.ts`).
 *
 * The pause begins when `from` is frozen. It ends once the destination accepts writes and `from` has dropped its
 * clients' connections, whichever happens later. If either is not confirmed, the time until now is reported as a lower
 * bound.
 */
import type { z } from "zod";
import type { zooKeeperPauseSchema } from "../../../engine/timeline";
import { formatMs } from "../../../host/deadline";

/** As the journal stores it: `from` and `to` are the times at which the pause began and ended. */
type ClientPause = z.output<typeof zooKeeperPauseSchema>;

interface Handover {
  /** When the destination confirmed a test write. Undefined if it did not. */
  readonly testWriteAt: Date | undefined;
  /** When the hosts of `from` had dropped their clients. */
  readonly droppedAt: Date;
  /** Whether clients may still be connected to frozen servers, because too few hosts have dropped them. */
  readonly mayClientsStillWait: boolean;
}

/** @returns undefined if the end of the pause is not confirmed */
export function findPauseEnd({ testWriteAt, droppedAt, mayClientsStillWait }: Handover): Date | undefined {
  if (testWriteAt === undefined || mayClientsStillWait) return undefined;
  return new Date(Math.max(testWriteAt.getTime(), droppedAt.getTime()));
}

/**
 * @param frozenAt in ISO format
 * @param endedAt the result of {@link findPauseEnd}
 * @param abortedMs the pauses of the earlier attempts at the cutover
 */
export function buildClientPause(
  frozenAt: string,
  endedAt: Date | undefined,
  abortedMs: ClientPause["abortedMs"],
): ClientPause {
  if (endedAt) return { from: frozenAt, to: endedAt.toISOString(), abortedMs };
  return { from: frozenAt, to: new Date().toISOString(), abortedMs, isUnconfirmed: true };
}

/** @param pinnedMs the part of the pause during which `from` was pinned */
export function formatPause(
  { from: startedAt, to: endedAt, isUnconfirmed }: ClientPause,
  pinnedMs: number,
): string {
  const measured = formatMs(Date.parse(endedAt) - Date.parse(startedAt));
  const length = isUnconfirmed ? `more than ${measured}, and its return is not confirmed` : measured;
  return `ZooKeeper was unavailable for ${length}. During ${formatMs(pinnedMs)} of that, the cutover could no longer time out`;
}
