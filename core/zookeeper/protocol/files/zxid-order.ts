/**
 * The parts of a zxid, and the rule for which zxid may follow another. Every check that nothing is missing relies on it.
 *
 * A zxid is (epoch << 32) | counter. Within an epoch every transaction, failed ones included, gets the next number and
 * a log record. A new leader starts a new epoch at counter 1. The zxids alone cannot show whether the end of the previous
 * epoch is missing, so a change of epoch is a case of its own, which `zxid-gaps.ts` examines further.
 */
const COUNTER_MASK = 0xffff_ffffn;

export function getEpoch(zxid: bigint): bigint {
  return zxid >> 32n;
}

export function getZxidCounter(zxid: bigint): bigint {
  return zxid & COUNTER_MASK;
}

/** @returns 0 if no zxid is known */
export function maxZxid(zxids: readonly (bigint | undefined)[]): bigint {
  return zxids.reduce<bigint>((highest, zxid = 0n) => (zxid > highest ? zxid : highest), 0n);
}

/** How `next` relates to `previous`, the transaction before it (read, or covered by a snapshot). */
export type ZxidOrder = "next" | "new-epoch" | "gap" | "backwards";

export function classifyZxidOrder(previous: bigint, next: bigint): ZxidOrder {
  if (next === previous + 1n) return "next";
  if (next <= previous) return "backwards";
  return getEpoch(next) > getEpoch(previous) && getZxidCounter(next) === 1n ? "new-epoch" : "gap";
}

/**
 * Whether `zxid` is the start of an epoch after that of `last`. A new leader reports such a zxid until it has committed something.
 * It is no transaction, so no log contains it.
 */
export function isStartOfLaterEpoch(zxid: bigint, last: bigint): boolean {
  return getZxidCounter(zxid) === 0n && getEpoch(zxid) > getEpoch(last);
}

/**
 * Counts the transactions after `position` up to `newest`. If the epochs differ, only the new epoch is counted, because
 * the length of the old epoch is unknown.
 */
export function countTxnsBetween(position: bigint, newest: bigint): number {
  if (newest <= position) return 0;
  return Number(getEpoch(newest) === getEpoch(position) ? newest - position : getZxidCounter(newest));
}
