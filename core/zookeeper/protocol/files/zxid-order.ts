/**
 * Decides whether one zxid may follow another. Every check that nothing is missing relies on this rule.
 *
 * A zxid is (epoch << 32) | counter. Within an epoch every transaction, failed ones included, gets the next number and
 * a log record. A new leader starts a new epoch at counter 1. The files of one server cannot show whether the end of an
 * epoch is missing, so we report every change of epoch.
 */
const COUNTER = 0xffff_ffffn;

export function epochOf(zxid: bigint): bigint {
  return zxid >> 32n;
}

export function counterOf(zxid: bigint): bigint {
  return zxid & COUNTER;
}

/** How `next` relates to `previous`, the transaction before it (read, or covered by a snapshot). */
export type ZxidOrder = "next" | "new-epoch" | "gap" | "backwards";

export function zxidOrder(previous: bigint, next: bigint): ZxidOrder {
  if (next === previous + 1n) return "next";
  if (next <= previous) return "backwards";
  return epochOf(next) > epochOf(previous) && counterOf(next) === 1n ? "new-epoch" : "gap";
}
