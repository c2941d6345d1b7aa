/**
 * Applies the changes of later transactions to a snapshot. The result is the tree that the server had after the last of
 * them. ZooKeeper's own loader cannot be trusted with that: it may give znodes another znode's ACL (ZOOKEEPER-4846).
 *
 * The output is streamed to a visitor in the order of a snapshot: first the *tables* of sessions and ACLs
 * (`merged-tables.ts`), and then the znodes (`znode-merger.ts`), each parent before its children.
 *
 * An ephemeral can reveal that earlier output needs a *correction*: its parent needs a higher pzxid because its session has
 * ended, or the table of sessions lacks its owner. So a merge can take two passes over the znodes, one to find the corrections
 * and one to apply them. There are two ways to merge:
 *
 * | the changes are     | merged by                  | passes                                                                        |
 * | ------------------- | -------------------------- | ----------------------------------------------------------------------------- |
 * | in memory           | `merge-while-streaming.ts` | usually one. If it finds corrections, {@link repeatMergeIfNeeded} starts over |
 * | in a temporary file | `merge-by-partition.ts`    | always two, which the caller does not notice                                  |
 */
import type { Bytes } from "./jute-stream";
import type { LogChanges } from "./log-changes";
import { mergeByPartition } from "./merge-by-partition";
import { MergeCorrections } from "./merge-corrections";
import { MergeAgainError, mergeWhileStreaming } from "./merge-while-streaming";
import { MergedTables } from "./merged-tables";
import type { SnapshotVisitor } from "./snapshot";

interface MergeInput {
  /** Undefined if the logs begin with an empty tree. */
  readonly snapshot: { readonly file: string; readonly bytes: Bytes } | undefined;
  /** They must include every transaction that the snapshot may reflect. */
  readonly changes: LogChanges;
  /** The corrections that an earlier pass has found. The merge adds those that it finds. */
  readonly corrections: MergeCorrections;
}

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
  { snapshot, changes, corrections }: MergeInput,
  visitor: SnapshotVisitor,
): AsyncGenerator<void, void, void> {
  const context = { snapshot, logs: changes, corrections, tables: new MergedTables(changes, corrections) };
  const changedZnodes = changes.znodes.inMemory;
  if (changedZnodes) return mergeWhileStreaming(context, changedZnodes, visitor);
  return mergeByPartition(context, visitor);
}
