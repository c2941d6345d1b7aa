/**
 * Writes a backup: merges a server's snapshot with the logged changes up to the requested point, which `read-replay.ts` has collected.
 *
 * The tree is never held in memory. It streams from the server through these stages:
 * 1. The merge applies the changes to each znode of the snapshot.
 * 2. The proof (`exactness-proof.ts`) looks for traces of transactions after the requested point.
 * 3. The rewriter encodes the znodes, except the ephemerals, and the caller's `write` stores the bytes.
 *
 * The rewriter appends the seal only once the proof has succeeded, so no server can load a backup that has failed it.
 */
import type { Bytes } from "../protocol/files/jute-stream";
import type { MergeCorrections } from "../protocol/files/merge-corrections";
import { repeatMergeIfNeeded, walkMergedSnapshot } from "../protocol/files/merge-snapshot";
import { rewriteTree } from "../protocol/files/rewrite-snapshot";
import type { SnapshotVisitor } from "../protocol/files/snapshot";
import type { RewriteResult } from "../protocol/files/snapshot-rewriter";
import type { TreeSummary } from "../protocol/files/tree-summary";
import { streamSnapshot } from "../server/donor-files";
import type { Server } from "../server/ensemble";
import { requireProofPossible, startExactnessProof, type ExactnessProof } from "./exactness-proof";
import type { Replay } from "./read-replay";
import type { Base, ServerHistory } from "./server-history";

export interface WriteOptions {
  /**
   * Stores the bytes of the backup, which has no sessions and no ephemerals. If the stream fails, this function must
   * reject with the stream's error. It may then be called again with a new stream, and must start from the beginning.
   */
  readonly write: (bytes: Bytes) => Promise<void>;
  readonly log: (line: string) => void;
  /** The new content of /zookeeper/config. @default its old content */
  readonly membership?: string;
  /**
   * Accepts the snapshot of a server that has lost all its logs, as ZooKeeper would, although it may reflect only a part
   * of some later transactions.
   * @default false
   */
  readonly allowsBareSnapshot?: boolean;
}

export interface ExportedTree {
  /** Summarizes the tree in the backup. */
  readonly written: TreeSummary;
  /** Summarizes the sessions and ephemerals, which the backup leaves out. */
  readonly omitted: TreeSummary;
  readonly server: string;
  /** The last transaction in the backup. */
  readonly zxid: bigint;
  /** The time of that transaction. Absent if no transaction follows the server's own snapshot. */
  readonly timeMs?: number;
  /** Whether the tree has the digest that the leader logged for it. False if there is none that can be compared. */
  readonly matchesDigest: boolean;
}

interface MergeInput {
  readonly history: ServerHistory;
  /** The snapshot to which the changes are applied. */
  readonly base: Base;
  readonly replay: Replay;
}

/** @throws CannotMergeError or BrokenFileError if this snapshot does not yield the exact tree */
export async function writeMergedTree(mergeInput: MergeInput, options: WriteOptions): Promise<ExportedTree> {
  const { history, replay } = mergeInput;
  const { changes, timeMs } = replay;
  const serverName = history.server.name;
  requireProofPossible(replay);

  // An ephemeral can reveal that bytes already written are wrong: its session has ended, for example, so its parent needs a
  // higher pzxid. The first merge then records all such corrections, and a second merge applies them.
  const tree = await repeatMergeIfNeeded(
    (corrections) => mergeOnce(mergeInput, corrections, options),
    (line) => options.log(`${serverName}: ${line}`),
  );

  const { written, omitted, input: wholeTree } = tree;
  const matchesDigest = wholeTree.digest === changes.treeDigest;
  return { server: serverName, zxid: changes.lastZxid, timeMs, matchesDigest, written, omitted };
}

/** Streams the backup to `write`. Nothing is downloaded until `write` consumes the stream. */
async function mergeOnce(
  { history, base, replay }: MergeInput,
  corrections: MergeCorrections,
  { write, log, membership, allowsBareSnapshot = false }: WriteOptions,
): Promise<RewriteResult> {
  const { server, logs } = history;
  const proof = startExactnessProof(replay, {
    isAcceptedBareSnapshot: allowsBareSnapshot && logs.length === 0,
  });
  const walkMergedTree = (rewriter: Required<SnapshotVisitor>) => {
    const snapshot = openSnapshot(server, base, log);
    return walkMergedSnapshot({ snapshot, changes: replay.changes, corrections }, withProof(rewriter, proof));
  };

  const rewrite = rewriteTree(server.name, walkMergedTree, {
    endsSessions: true,
    membership,
    check: (tree) => proof.finish(tree),
  });
  await write(rewrite.bytes);
  return rewrite.result();
}

/** @returns undefined if the base is the empty tree */
function openSnapshot(server: Server, { snapshot }: Base, log: WriteOptions["log"]) {
  if (!snapshot) return undefined;
  return { file: snapshot.name, bytes: streamSnapshot(server, snapshot, log) };
}

/** Returns a visitor that passes everything to the rewriter, and each znode to the proof first. */
function withProof(rewriter: Required<SnapshotVisitor>, proof: ExactnessProof): SnapshotVisitor {
  return {
    onSessionCount: (sessions) => rewriter.onSessionCount(sessions),
    onSession: (id, timeoutMs) => rewriter.onSession(id, timeoutMs),
    onAclCount: (lists) => rewriter.onAclCount(lists),
    onAcl: (key, list, record) => rewriter.onAcl(key, list, record),
    onNode(node) {
      proof.onNode(node);
      rewriter.onNode(node);
    },
  };
}
