/**
 * Applies the changes in a donor's logs to one of its snapshots, and verifies the outcome. The merged tree is never stored:
 * the donor's snapshot is streamed, and comes out as the bytes of a new snapshot. Two checks run at the end of that
 * stream, so a wrong tree fails the stream before its consumer has a complete snapshot.
 */
import { requireNoProblems } from "../../../engine/errors";
import { checkLogsReachSnapshotZxid } from "../../protocol/files/choose-file-set";
import type { LogChanges } from "../../protocol/files/log-changes";
import type { MergeCorrections } from "../../protocol/files/merge-corrections";
import { walkMergedSnapshot } from "../../protocol/files/merge-snapshot";
import { rewriteTree, type SnapshotRewrite } from "../../protocol/files/rewrite-snapshot";
import type { SnapshotVisitor } from "../../protocol/files/snapshot";
import type { RewriteOptions, RewriteResult } from "../../protocol/files/snapshot-rewriter";
import { CannotMergeError } from "../../protocol/files/znode-changes";
import { getZxidCounter } from "../../protocol/files/zxid-order";
import type { Server } from "../../server/ensemble";
import { streamSnapshot } from "../../server/server-snapshots";
import { NO_SNAPSHOT, type BaseSnapshot } from "./read-donor-logs";

export interface Merge {
  readonly donor: Server;
  readonly base: BaseSnapshot;
  /** What the logs after `base` change. */
  readonly changes: LogChanges;
  readonly log: (line: string) => void;
}

/**
 * @param corrections what an earlier stream of the same merge has found out too late (`repeatMergeIfNeeded`)
 * @param adaptations how the tree is changed for the servers that will load it
 */
export function streamMergedSnapshot(
  merge: Merge,
  corrections: MergeCorrections,
  adaptations: RewriteOptions,
): SnapshotRewrite {
  const walk = (visitor: SnapshotVisitor) => walkMergedTree(merge, corrections, visitor);
  const check = (tree: RewriteResult) => {
    requireLogsCoverSnapshot(merge, tree);
    requireDonorsDigest(merge, tree);
  };
  return rewriteTree(merge.donor.name, walk, { ...adaptations, check });
}

function walkMergedTree(
  { donor, base, changes, log }: Merge,
  corrections: MergeCorrections,
  visitor: SnapshotVisitor,
) {
  const snapshot =
    base === NO_SNAPSHOT ? undefined : { file: base.name, bytes: streamSnapshot(donor, base, log) };
  return walkMergedSnapshot({ snapshot, changes, corrections }, visitor);
}

/**
 * Refuses logs that end before a transaction that the snapshot reflects. Trying an older snapshot would not help: it would
 * leave out the same transactions, and they are committed.
 */
function requireLogsCoverSnapshot({ donor, base, changes }: Merge, tree: RewriteResult): void {
  if (base === NO_SNAPSHOT) return;
  const { maxZxid } = tree.written;
  // A new leader stamps /zookeeper/config with the beginning of its epoch, which is no transaction.
  if (getZxidCounter(maxZxid) === 0n) return;
  requireNoProblems(checkLogsReachSnapshotZxid(donor.name, { ...base, maxZxid }, changes.lastZxid));
}

/**
 * Compares the merged tree with the tree in the donor's memory, whose digest 3.6 and later log with each transaction. That
 * digest depends on the charset of the donor's JVM, which is unknown. So it is computed for both UTF-8 and ASCII, and
 * either may match.
 */
function requireDonorsDigest({ changes }: Merge, tree: RewriteResult): void {
  const { digest: utf8Digest, asciiDigest } = tree.input;
  const loggedDigest = changes.treeDigest;
  if (loggedDigest === undefined || [utf8Digest, asciiDigest].includes(loggedDigest)) return;
  const dependsOnCharset = utf8Digest !== asciiDigest;
  const charsetAdvice = dependsOnCharset
    ? ". If the servers' charset is neither UTF-8 nor ASCII, give them -Dfile.encoding=UTF-8"
    : "";
  throw new CannotMergeError(
    `the merged tree has the digest ${utf8Digest}, and the log has ${loggedDigest}${charsetAdvice}`,
  );
}
