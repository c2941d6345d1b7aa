/**
 * Proves that the tree of a backup is exactly the tree at the requested point. A server keeps committing while it writes a snapshot,
 * so the snapshot may already reflect later transactions, which applying the logs does not take back. There are three checks:
 *
 * | the tree must                                               | checked if                                                  |
 * | ----------------------------------------------------------- | ----------------------------------------------------------- |
 * | reflect no later delete or setACL (`later-changes.ts`)      | the logs reach far enough to show all later changes         |
 * | have no znode with a later zxid                             | always                                                      |
 * | have the digest that the leader logged for the point        | there is one (3.6 and later), and a mismatch is conclusive  |
 *
 * The zxids alone prove too little, so the later changes or the digest must be known. If the operator accepts a _bare_ snapshot,
 * which is one of a server without logs, the last two checks are skipped.
 */
import { formatZxid } from "../protocol/files/file-name";
import type { RewriteResult } from "../protocol/files/snapshot-rewriter";
import type { TreeSummary } from "../protocol/files/tree-summary";
import type { ZnodeView } from "../protocol/files/znode";
import { CannotMergeError } from "../protocol/files/znode-changes";
import { getZxidCounter } from "../protocol/files/zxid-order";
import type { Replay } from "./read-replay";

/** Checks one pass over the merged tree. */
export interface ExactnessProof {
  /** Call this for each znode. */
  onNode(node: ZnodeView): void;
  /** Call this after the last znode. @throws CannotMergeError if the tree is not exact */
  finish(tree: RewriteResult): void;
}

/** @throws CannotMergeError if neither the digest nor the later changes are known */
export function requireProofPossible({ changes, laterChanges }: Replay): void {
  if (changes.treeDigest === undefined && laterChanges === undefined)
    throw new CannotMergeError("the logs break off, so they cannot show when it was complete");
}

export function startExactnessProof(
  replay: Replay,
  { isAcceptedBareSnapshot }: { readonly isAcceptedBareSnapshot: boolean },
): ExactnessProof {
  const laterChangeCheck = replay.laterChanges?.startCheck();
  return {
    onNode: (node) => laterChangeCheck?.onNode(node),
    finish(tree) {
      laterChangeCheck?.finish();
      if (isAcceptedBareSnapshot) return;
      requireNoLaterZxid(tree, replay.changes.lastZxid);
      requireLoggedDigest(tree, replay);
    },
  };
}

function requireNoLaterZxid({ written, omitted }: RewriteResult, lastZxid: bigint): void {
  // A new leader stamps /zookeeper/config with the beginning of its epoch, which is no transaction.
  const laterZxid = [written.maxZxid, omitted.maxZxid].find(
    (zxid) => zxid > lastZxid && getZxidCounter(zxid) > 0n,
  );
  if (laterZxid !== undefined)
    throw new CannotMergeError(`it already reflects the later transaction ${formatZxid(laterZxid)}`);
}

function requireLoggedDigest({ written, omitted, input: wholeTree }: RewriteResult, replay: Replay): void {
  const loggedDigest = replay.changes.treeDigest;
  if (loggedDigest === undefined) return;

  // A server digests paths in its JVM's charset, which its files do not reveal. So if a path is not ASCII, a mismatch is not
  // conclusive. The check of the later changes then has to suffice. If that check was impossible, the digest must match after all.
  const dependsOnCharset = hasNonAsciiPath(written) || hasNonAsciiPath(omitted);
  const hasCheckedLaterChanges = replay.laterChanges !== undefined;
  if (dependsOnCharset && hasCheckedLaterChanges) return;

  if (wholeTree.digest !== loggedDigest)
    throw new CannotMergeError(
      `the merged tree has the digest ${wholeTree.digest}, and the log has ${loggedDigest}`,
    );
}

/** A summary has the tree's digest twice, with the paths encoded as UTF-8 and as ASCII. Only such a path makes them differ. */
function hasNonAsciiPath({ digest, asciiDigest }: TreeSummary): boolean {
  return digest !== asciiDigest;
}
