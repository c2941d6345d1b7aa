/**
 * Applies the changes of later transactions to a snapshot. The result is the tree that the server had after the last of
 * them. ZooKeeper's own loader cannot be trusted with that: it may give znodes another znode's ACL (ZOOKEEPER-4846).
 *
 * The output is streamed to a visitor in the order of a snapshot: first the *tables* of sessions and ACLs
 * (`merged-tables.ts`), and then the znodes (`znode-merger.ts`), each parent before its children.
 *
 * An ephemeral can reveal that earlier output needs a *correction*: its parent needs a higher pzxid because its session has
 * ended, or the table of sessions lacks its owner. A first pass over the znodes records all corrections in a
 * `MergeCorrections`, and a second pass applies them. How that is done depends on the size of the changes:
 *
 * - If the changes fit into memory, they are applied while the snapshot streams past, and the first pass already writes. If
 *   it finds a correction, it throws, and {@link repeatMergeIfNeeded} starts over with a new download.
 * - Otherwise the changes are in a temporary file, divided by path into *partitions*. The snapshot's znodes are stored in
 *   the same way, and the partitions are merged one at a time. Reading them again is cheap, so there are always two passes,
 *   of which only the second writes.
 */
import { setImmediate as yieldToEventLoop } from "node:timers/promises";
import type { ChangedZnodes } from "./change-store";
import { encodeZnode } from "./encode-znode";
import type { Bytes } from "./jute-stream";
import { CannotMergeError, type LogChanges } from "./log-changes";
import { MergeCorrections } from "./merge-corrections";
import { MergedTables } from "./merged-tables";
import { PathFilter } from "./path-filter";
import { walkSnapshot, type SnapshotVisitor } from "./snapshot";
import { SpilledZnodes } from "./spill-file";
import { OPEN_ACL_KEY, type ZnodeView } from "./znode";
import { ZnodeMerger } from "./znode-merger";

export interface MergeInput {
  /** Undefined if the logs begin with an empty tree. */
  readonly snapshot: { readonly file: string; readonly bytes: Bytes } | undefined;
  /** They must include every transaction that the snapshot may reflect. */
  readonly changes: LogChanges;
  /** The corrections that an earlier pass has found. The merge adds those that it finds. */
  readonly corrections: MergeCorrections;
}

interface Merge extends MergeInput {
  readonly tables: MergedTables;
}

/** The znodes that a server without a snapshot starts with. */
const EMPTY_TREE_PATHS = ["", "/zookeeper", "/zookeeper/quota"];
/** The share of the memory limit in which the snapshot's znodes are buffered on their way to the temporary file. */
const SPILL_BUFFER_SHARE = 1 / 4;

/** The output is wrong, and a second merge with the corrections that were found will be right. */
class MergeAgainError extends CannotMergeError {}

/**
 * Runs `merge`, and runs it once more if it has found corrections after writing.
 * @param merge must pass the corrections to {@link walkMergedSnapshot}, and consume that walk
 */
export async function repeatMergeIfNeeded<Result>(
  merge: (corrections: MergeCorrections) => Promise<Result>,
  log: (line: string) => void,
): Promise<Result> {
  const corrections = new MergeCorrections();
  try {
    return await merge(corrections);
  } catch (error) {
    if (!(error instanceof MergeAgainError)) throw error;
    log(`reading the snapshot once more, because ${error.message}`);
    // The first merge has filled in `corrections`.
    return merge(corrections);
  }
}

/**
 * Like `walkSnapshot`, but the visitor sees the tree as of `changes.lastZxid`. Do not trust what it has collected until
 * the walk has ended without an error. Call it within {@link repeatMergeIfNeeded}.
 *
 * An ephemeral without a session gets a session, which later expires like any other. Otherwise a leader would delete that
 * ephemeral when it loads the tree, and its followers would not (`ZooKeeperServer.loadData`).
 *
 * @throws CannotMergeError if the snapshot and the changes contradict each other
 * @throws BrokenFileError if the snapshot is damaged
 */
export function walkMergedSnapshot(
  input: MergeInput,
  visitor: SnapshotVisitor,
): AsyncGenerator<void, void, void> {
  const merge = { ...input, tables: new MergedTables(input.changes, input.corrections) };
  const changedZnodes = input.changes.inMemory;
  if (changedZnodes) return mergeWhileStreaming(merge, changedZnodes, visitor);
  return mergeByPartition(merge, visitor);
}

async function* mergeWhileStreaming(
  merge: Merge,
  changedZnodes: ChangedZnodes,
  visitor: SnapshotVisitor,
): AsyncGenerator<void, void, void> {
  const { tables, corrections } = merge;
  const merger = new ZnodeMerger(merge, changedZnodes, visitor);
  const changedPaths = new PathFilter([...changedZnodes.keys(), ...corrections.raisedPzxids.keys()]);
  let hasVisitedTables = false;
  yield* walkInputSnapshot(merge, (node) => {
    // The snapshot's tables are complete when its first znode arrives.
    if (!hasVisitedTables) {
      hasVisitedTables = true;
      tables.addAclsUsedBy(changedZnodes);
      tables.visit(visitor);
    }
    // Most znodes are unchanged, and are passed on without decoding their paths. An ephemeral may have ended with its
    // session even if the logs do not name it.
    const mayHaveChanged = node.kind === "ephemeral" || changedPaths.mayHave(node);
    if (mayHaveChanged) merger.mergeZnode(node);
    else merger.passUnchanged(node);
  });
  yield* merger.finish();
  if (merger.correctionReason) throw new MergeAgainError(merger.correctionReason);
}

async function* mergeByPartition(merge: Merge, visitor: SnapshotVisitor): AsyncGenerator<void, void, void> {
  const { changes, tables } = merge;
  const snapshotZnodes = new SpilledZnodes(changes.maxMemoryBytes * SPILL_BUFFER_SHARE);
  try {
    yield* walkInputSnapshot(merge, (node) => snapshotZnodes.add(node));
    const partitions = [...new Set([...snapshotZnodes.listPartitions(), ...changes.listPartitions()])];
    // Partitions are numbered from the root down, so this order puts each parent before its children.
    partitions.sort((a, b) => a - b);
    const partitioned = { ...merge, snapshotZnodes, partitions };

    yield* findCorrectionsAndAcls(partitioned);
    tables.visit(visitor);
    yield* mergePartitions(partitioned, visitor);
  } finally {
    snapshotZnodes.close();
  }
}

interface PartitionedMerge extends Merge {
  readonly snapshotZnodes: SpilledZnodes;
  readonly partitions: readonly number[];
}

/** The first pass discards its output. It completes `corrections` and `tables`, so the second pass finds nothing new. */
function findCorrectionsAndAcls(merge: PartitionedMerge): AsyncGenerator<void, void, void> {
  const discardingVisitor: SnapshotVisitor = {};
  return mergePartitions(merge, discardingVisitor);
}

async function* mergePartitions(
  merge: PartitionedMerge,
  visitor: SnapshotVisitor,
): AsyncGenerator<void, void, void> {
  const { changes, tables, snapshotZnodes, partitions } = merge;
  for (const partition of partitions) {
    const changedZnodes = changes.readPartition(partition);
    tables.addAclsUsedBy(changedZnodes);
    const merger = new ZnodeMerger(merge, changedZnodes, visitor);
    for (const node of snapshotZnodes.readPartition(partition)) merger.mergeZnode(node);
    yield* merger.finish();
    // The temporary files are read synchronously, and the SSH connections must stay alive meanwhile.
    await yieldToEventLoop();
    yield;
  }
}

/** Adds the snapshot's sessions and ACLs to the tables, and then passes each of its znodes to `onNode`. */
async function* walkInputSnapshot(
  { snapshot, tables }: Merge,
  onNode: (node: ZnodeView) => void,
): AsyncGenerator<void, void, void> {
  if (!snapshot) {
    for (const path of EMPTY_TREE_PATHS)
      onNode(encodeZnode({ path, data: Buffer.alloc(0), aclKey: OPEN_ACL_KEY }));
    return;
  }
  yield* walkSnapshot(snapshot.file, snapshot.bytes, {
    onSession: (id, timeoutMs) => tables.addStoredSession(id, timeoutMs),
    onAcl: (key, list) => tables.addStoredAcl(key, list),
    onNode,
  });
}
