/**
 * Joins the last transactions that were read from several frozen voters (`log-tail.ts`). Any voter may hold an acknowledged write
 * that the others lack, so a move needs the union of their logs.
 */
import { MigrationError } from "../../engine/errors";
import { formatZxid } from "../protocol/files/file-name";
import { readTxnZxid } from "../protocol/files/txn";
import { getEpoch, maxZxid } from "../protocol/files/zxid-order";

/**
 * Merges the drained logs into the transactions that follow `after`, up to the highest zxid.
 *
 * Within an epoch, all logs are prefixes of what one leader has proposed, so they cannot contradict each other. Records
 * of other epochs are ignored: the earlier epochs have been copied, so such a record was never committed.
 *
 * @throws MigrationError if a transaction is missing in between
 */
export function mergeLogTails(tails: Iterable<readonly Buffer[]>, epoch: bigint, after: bigint): Buffer[] {
  const byZxid = new Map([...tails].flat().map((payload) => [readTxnZxid(payload), payload]));
  const highestZxid = maxZxid([...byZxid.keys()].filter((zxid) => zxid > after && getEpoch(zxid) === epoch));
  const startOfEpoch = epoch << 32n;
  const firstZxid = (getEpoch(after) === epoch ? after : startOfEpoch) + 1n;
  const merged: Buffer[] = [];
  for (let zxid = firstZxid; zxid <= highestZxid; zxid++) {
    const payload = byZxid.get(zxid);
    if (!payload) throw createLogGapError(zxid);
    merged.push(payload);
  }
  return merged;
}

function createLogGapError(missingZxid: bigint): MigrationError {
  return new MigrationError(
    "drain-log-gap",
    `the frozen servers' logs lack ${formatZxid(missingZxid)}, but hold later transactions. The cutover cannot copy the last writes across this gap. Check the ensemble being left for deleted or damaged transaction logs, and run the same command again.`,
  );
}
