/**
 * Describes what a series of logged transactions has done to each znode. `log-changes.ts` collects this, and `znode-merger.ts`
 * applies it to a snapshot. There can be millions of entries, so they carry no tag. Their shape tells the cases apart:
 *
 * | the transactions have         | the entry for the path                                             | test                |
 * | ----------------------------- | ------------------------------------------------------------------ | ------------------- |
 * | not touched the znode         | none                                                               |                     |
 * | deleted it                    | {@link DELETED}                                                    | `entry === DELETED` |
 * | created it, perhaps anew      | the whole znode, with its `czxid`. A missing field is zero         | {@link isCreated}   |
 * | updated it, or its child list | only the fields that have changed. The snapshot has the other ones | {@link isUpdated}   |
 */
import type { ChildCounter } from "./child-counter";
import { applyLaterChanges, type PartialStat } from "./data-tree";

/** A snapshot and the logs after it contradict each other, so they do not yield the exact tree. */
export class CannotMergeError extends Error {}

/** The fields of a created or updated znode. Bytes are kept as latin1 strings, which take much less memory than small Buffers. */
export type ZnodeChanges = PartialStat & {
  /** `null` is ZooKeeper's own value for a znode without data. */
  data?: string | null;
  /** The encoded ACL list. */
  acl?: string;
};

export const DELETED = null;
export type ZnodeEntry = ZnodeChanges | typeof DELETED;

/** By path, where the root is `""` as in a snapshot. If a znode and its parent were both created, the parent comes first. */
export type ChangedZnodes = ReadonlyMap<string, ZnodeEntry>;

export function isCreated(entry: ZnodeEntry | undefined): boolean {
  return entry?.czxid !== undefined;
}

export function isUpdated(entry: ZnodeEntry): boolean {
  return entry !== DELETED && !isCreated(entry);
}

/** A znode's entries for two consecutive series of transactions. */
interface ConsecutiveEntries {
  readonly path: string;
  readonly earlier: ZnodeEntry | undefined;
  readonly later: ZnodeEntry;
}

/**
 * Returns the entry for both series together.
 *
 * | earlier            | later              | result                                            |
 * | ------------------ | ------------------ | ------------------------------------------------- |
 * | none               | any                | the later entry                                   |
 * | any                | deleted or created | the later entry                                   |
 * | created or updated | updated            | the earlier entry, with the later changes applied |
 * | deleted            | lost children only | deleted                                           |
 * | deleted            | any other update   | a {@link CannotMergeError}                        |
 */
export function combineEntries(
  { path, earlier, later }: ConsecutiveEntries,
  childCounter: ChildCounter,
): ZnodeEntry {
  if (earlier === undefined) return later;
  if (later === DELETED || isCreated(later)) return later;
  if (earlier !== DELETED) return applyLaterChanges(earlier, later, childCounter);
  // The logs may delete a child whose parent is gone already, which has no effect on that parent.
  if (hasOnlyLostChildren(later)) return DELETED;
  throw createChangedAfterDeletionError(path);
}

function hasOnlyLostChildren(changes: ZnodeChanges): boolean {
  return Object.keys(changes).every((field) => field === "lastChildDeleteZxid");
}

export function createChangedAfterDeletionError(path: string): CannotMergeError {
  return new CannotMergeError(`the logs change ${path} after deleting it`);
}
