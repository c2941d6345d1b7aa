/**
 * Decides whether one zxid may follow another. Every check that nothing is missing relies on this rule.
 *
 * A zxid is (epoch << 32) | counter. Within an epoch every transaction, failed ones included, gets the next number and
 * a log record. A new leader starts a new epoch at counter 1. The files of one server cannot show whether the end of an
 * epoch is missing, so we report every change of epoch.
 */
import { formatZxid } from "./file-name";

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

/** What the rest of a server's files show about the end of an epoch. */
export interface EpochEvidence {
  /**
   * The zxids of the server's snapshots, which can reveal a gap. A server that was sent a snapshot by its leader has no
   * log of what it had missed (`Learner.syncWithLeader`).
   */
  readonly snapshotZxids: readonly bigint[];
  /**
   * If set, a gap is reported wherever the files cannot rule one out. Otherwise it is reported only where they show
   * one. The relay needs the strict form, because it moves between the logs of different servers and forwards whatever
   * it reads.
   *
   * `hasLast` says whether this server's log contains the transaction `last`. The relay may have read `last` from
   * another server, which logged it although it was never committed.
   */
  readonly strict?: { readonly hasLast: boolean };
}

/**
 * Decides whether transactions may be missing from a server's logs after `last`.
 *
 * @param next the following transaction in the logs, or undefined at their end. A repeated transaction is no gap.
 * @returns what was found instead of the next transaction, or undefined if there is no gap
 */
export function findZxidGap(
  last: bigint,
  next: bigint | undefined,
  { snapshotZxids, strict }: EpochEvidence,
): string | undefined {
  if (next !== undefined) {
    const order = classifyZxidOrder(last, next);
    if (order === "gap") return `${formatZxid(next)} as the next transaction`;
    if (order !== "new-epoch") return undefined;
  }
  if (strict) return findPossibleGap(last, next, { snapshotZxids, hasLast: strict.hasLast });
  // A snapshot at the start of an epoch (counter 0) does not prove that a transaction is missing, so it is ignored
  // here.
  const withinEpochs = snapshotZxids.filter((zxid) => getZxidCounter(zxid) > 0n);
  return findSnapshotBetween(last, next, withinEpochs);
}

/** The strict form of {@link findZxidGap}, at the end of an epoch or of the logs. */
function findPossibleGap(
  last: bigint,
  next: bigint | undefined,
  { snapshotZxids, hasLast }: { readonly snapshotZxids: readonly bigint[]; readonly hasLast: boolean },
): string | undefined {
  const isLastConfirmed = hasLast || getZxidCounter(last) === 0n || snapshotZxids.includes(last);
  if (!isLastConfirmed) return "a log that does not have that one";
  const skipped = findSnapshotBetween(last, next, snapshotZxids);
  if (skipped !== undefined) return skipped;
  // If all snapshots are newer than `last`, assume a gap: the snapshot that would show it may have been purged.
  const hasOnlyLaterSnapshots = snapshotZxids.length > 0 && snapshotZxids.every((zxid) => zxid > last);
  return hasOnlyLaterSnapshots ? "only later snapshots" : undefined;
}

/** Describes a snapshot between `last` and `next`, which shows that transactions were not logged. */
function findSnapshotBetween(
  last: bigint,
  next: bigint | undefined,
  snapshotZxids: readonly bigint[],
): string | undefined {
  const skipped = snapshotZxids.find((zxid) => zxid > last && (next === undefined || zxid < next));
  return skipped === undefined ? undefined : `a snapshot of ${formatZxid(skipped)}, and no log up to it`;
}

/**
 * Counts the transactions after `position` up to `newest`. If the epochs differ, only the new epoch is counted, because
 * the length of the old epoch is unknown.
 */
export function countTxnsBetween(position: bigint, newest: bigint): number {
  if (newest <= position) return 0;
  return Number(getEpoch(newest) === getEpoch(position) ? newest - position : getZxidCounter(newest));
}
