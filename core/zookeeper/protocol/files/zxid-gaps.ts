/**
 * Decides whether a server's logs lack transactions between the zxid `last` and the zxid `next` that follows it there.
 *
 * Within an epoch the zxids are consecutive, so a gap is obvious. At the end of an epoch, or at the end of all logs, it is
 * not, because nothing says how many transactions the epoch had. The only evidence there is the server's snapshots: a
 * server that was sent a snapshot by its leader has no log of what it had missed (`Learner.syncWithLeader`).
 *
 * The two functions differ in how they decide if that evidence is inconclusive. Both return undefined if there is no gap.
 * Otherwise they return what was found, in words that complete a message such as "after 0x100000007, the log has …".
 */
import { formatZxid } from "./file-name";
import { classifyZxidOrder, getZxidCounter } from "./zxid-order";

interface SnapshotEvidence {
  /** The zxids in the names of the server's snapshots. */
  readonly snapshotZxids: readonly bigint[];
}

/**
 * Reports a gap only where the files show one.
 * @param next undefined at the end of the logs
 */
export function findProvenGap(
  last: bigint,
  next: bigint | undefined,
  { snapshotZxids }: SnapshotEvidence,
): string | undefined {
  if (next !== undefined && !beginsNewEpoch(last, next)) return findGapInZxids(last, next);
  // A snapshot at the start of an epoch (counter 0) proves nothing, because a server may be sent one without having
  // missed a transaction.
  const snapshotsOfTxns = snapshotZxids.filter((zxid) => getZxidCounter(zxid) > 0n);
  return findSnapshotBetween(last, next, snapshotsOfTxns);
}

/**
 * Reports a gap wherever the files cannot rule one out. The relay needs this, because it moves between the logs of
 * different servers and forwards whatever it reads.
 * @param evidence.logHasLast whether this server's log is known to continue from `last`
 */
export function findPossibleGap(
  last: bigint,
  next: bigint,
  { snapshotZxids, logHasLast }: SnapshotEvidence & { readonly logHasLast: boolean },
): string | undefined {
  if (!beginsNewEpoch(last, next)) return findGapInZxids(last, next);

  // The caller may have read `last` from another server, which logged it although it was never committed. So this server
  // must have `last` too, in its log or as a snapshot. The start of an epoch is no transaction, and needs no such proof.
  const isEpochStart = getZxidCounter(last) === 0n;
  const serverHasLast = logHasLast || snapshotZxids.includes(last);
  if (!isEpochStart && !serverHasLast) return "a log that does not have that one";

  // Here a snapshot at the start of an epoch counts too, because it may stand in for the end of the previous epoch.
  const snapshotInGap = findSnapshotBetween(last, next, snapshotZxids);
  if (snapshotInGap !== undefined) return snapshotInGap;

  // If all snapshots are newer than `last`, the snapshot that would show a gap may have been purged.
  const hasOnlyLaterSnapshots = snapshotZxids.length > 0 && snapshotZxids.every((zxid) => zxid > last);
  return hasOnlyLaterSnapshots ? "only later snapshots" : undefined;
}

function beginsNewEpoch(last: bigint, next: bigint): boolean {
  return classifyZxidOrder(last, next) === "new-epoch";
}

/** Judges by the two zxids alone. A transaction that is logged a second time is no gap. */
function findGapInZxids(last: bigint, next: bigint): string | undefined {
  if (classifyZxidOrder(last, next) !== "gap") return undefined;
  return `${formatZxid(next)} as the next transaction`;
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
