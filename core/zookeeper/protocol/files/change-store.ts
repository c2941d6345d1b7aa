/**
 * Holds the changed znodes that `log-changes.ts` collects from the logs, within a memory limit.
 *
 * Whenever the changes outgrow that limit, they are *spilled*: moved to a temporary file (`spill-file.ts`), from which
 * they are read back one partition at a time. A *partition* is a subset of the paths that all have the same depth.
 *
 * A store is used in this order:
 * 1. For each transaction, record its changes with `getOrAddChanges`, `replaceEntry`, `markDeleted` and `setData`, and then
 *    call `spillIfFull`. A spill detaches the objects that `getOrAddChanges` has returned, so do not keep them across that call.
 * 2. After the last transaction, read `inMemory`. If that is undefined, call `finishAndListPartitions`, and then
 *    `readPartition` for each partition.
 * 3. Call `close`, which releases the temporary file.
 */
import { deserialize, serialize } from "node:v8";
import { combineStats, type ChildCounter, type PartialStat } from "./data-tree";
import { getPartition, SpillFile } from "./spill-file";

/** A snapshot and the logs after it contradict each other, so they do not yield the exact tree. */
export class CannotMergeError extends Error {}

/**
 * The fields of a znode that the logs determine. For a znode that the logs create, `czxid` is set and a missing field
 * is zero. Bytes are kept as latin1 strings, which take much less memory than small Buffers.
 */
export type ZnodeChanges = PartialStat & {
  data?: string | null;
  /** The encoded ACL list. */
  acl?: string;
};

/**
 * By path, where the root is `""` as in a snapshot, and `null` stands for a deleted znode.
 *
 * A snapshot must list a parent before its children. In the map `inMemory`, a created znode therefore comes after its created
 * parent. Within a partition the order does not matter, because a parent is always in a partition with a lower number.
 */
export type ChangedZnodes = ReadonlyMap<string, ZnodeChanges | null>;

/** Upper bounds for what V8 needs for a map entry with its key, and for the fields of one znode, without the strings. */
const ENTRY_BYTES = 80;
const FIELDS_BYTES = 200;
/**
 * After the first spill, the memory limit is divided by this. Each spill turns its changes into garbage, and V8 lets
 * several times that much pile up before it collects it.
 */
const LATER_SPILLS_DIVISOR = 4;

export class ChangeStore {
  /** The changes since the last spill. */
  private readonly znodes = new Map<string, ZnodeChanges | null>();
  private readonly spilled = new SpillFile();
  /** One copy of each ACL list, since most znodes share a few lists. */
  private readonly acls = new Map<string, string>();
  private memoryBytes = 0;
  private hasSpilled = false;

  constructor(private readonly maxMemoryBytes: number) {}

  /**
   * Returns the changes of a znode since the last spill, for the caller to add to. Starts an empty entry if there are none.
   * @throws CannotMergeError if the znode was deleted
   */
  getOrAddChanges(path: string): ZnodeChanges {
    const existing = this.znodes.get(path);
    if (existing === null) throw createChangedAfterDeletionError(path);
    if (existing) return existing;
    const znode: ZnodeChanges = {};
    this.replaceEntry(path, znode);
    return znode;
  }

  /**
   * Records that a znode was created or, with `null`, deleted. The entry moves to the end of the map, so that a znode that is
   * created again comes after its parent.
   */
  replaceEntry(path: string, znode: ZnodeChanges | null): void {
    this.memoryBytes += measureEntryBytes(path, znode) - measureEntryBytes(path, this.znodes.get(path));
    this.znodes.delete(path);
    this.znodes.set(path, znode);
  }

  markDeleted(path: string): void {
    this.replaceEntry(path, null);
  }

  /** Returns an encoded ACL list as a string that all its users share. */
  internAcl(encoded: Buffer): string {
    const list = encoded.toString("latin1");
    const existing = this.acls.get(list);
    if (existing !== undefined) return existing;
    this.memoryBytes += ENTRY_BYTES + list.length;
    this.acls.set(list, list);
    return list;
  }

  /** Sets the data of a result of {@link getOrAddChanges}, and counts it against the memory limit. */
  setData(znode: ZnodeChanges, data: string | null): void {
    this.memoryBytes += (data?.length ?? 0) - (znode.data?.length ?? 0);
    znode.data = data;
  }

  /** Whether the znode was deleted since the last spill. */
  isDeleted(path: string): boolean {
    return this.znodes.get(path) === null;
  }

  spillIfFull(): void {
    const limitBytes = this.hasSpilled ? this.maxMemoryBytes / LATER_SPILLS_DIVISOR : this.maxMemoryBytes;
    if (this.memoryBytes > limitBytes) this.spill();
  }

  /** All changed znodes, or undefined if they did not fit into memory and have to be read by partition. */
  get inMemory(): ChangedZnodes | undefined {
    return this.hasSpilled ? undefined : this.znodes;
  }

  /**
   * Spills the remaining changes, so that {@link readPartition} sees them all. From then on, {@link inMemory} is undefined.
   * @returns the partitions that have changes
   */
  finishAndListPartitions(): number[] {
    this.spill();
    return this.spilled.partitions;
  }

  /**
   * Reads a partition's changes from all spills, oldest first, and combines those of each znode.
   * @param childCounter what the server does when a znode's `cversion` overflows. That decides which value applies if two spills
   *   have each recorded one
   * @throws CannotMergeError if the changes contradict each other
   */
  readPartition(partition: number, childCounter: ChildCounter): ChangedZnodes {
    const znodes = new Map<string, ZnodeChanges | null>();
    for (const block of this.spilled.read(partition)) {
      for (const [path, later] of deserialize(block) as SpilledEntry[]) {
        znodes.set(path, combineChanges({ path, earlier: znodes.get(path), later }, childCounter));
      }
    }
    return znodes;
  }

  close(): void {
    this.spilled.close();
  }

  private spill(): void {
    const partitions = new Map<number, SpilledEntry[]>();
    for (const [path, changes] of this.znodes) {
      const partition = getPartition(path);
      const entries = partitions.get(partition) ?? [];
      entries.push([path, changes]);
      partitions.set(partition, entries);
    }
    for (const [partition, entries] of partitions) this.spilled.append(partition, serialize(entries));
    this.znodes.clear();
    this.acls.clear();
    this.memoryBytes = 0;
    this.hasSpilled = true;
  }
}

/** Whether the logs create this znode, so that nothing of it is taken from the snapshot. */
export function isCreated(znode: ZnodeChanges | null | undefined): boolean {
  return znode?.czxid !== undefined;
}

type SpilledEntry = [path: string, changes: ZnodeChanges | null];

/** A znode's changes from before and after a spill. `null` means deleted, and `undefined` unchanged. */
interface SplitChanges {
  readonly path: string;
  readonly earlier: ZnodeChanges | null | undefined;
  readonly later: ZnodeChanges | null;
}

/** Combines a znode's changes, with the same result as if there had been no spill. */
function combineChanges(
  { path, earlier, later }: SplitChanges,
  childCounter: ChildCounter,
): ZnodeChanges | null {
  if (earlier === undefined) return later;
  const isDeletedOrCreatedAnew = later === null || isCreated(later);
  if (isDeletedOrCreatedAnew) return later;
  if (earlier !== null) return combineStats(earlier, later, childCounter);

  // The znode was deleted before the spill, and changed after it. The logs may delete a child whose parent is gone already.
  // Without a spill, the caller sees that with `isDeleted` and leaves the parent alone, so that change is dropped here too.
  if (recordsOnlyChildDeletions(later)) return null;
  throw createChangedAfterDeletionError(path);
}

/** The deletion of a child sets its parent's `pzxid` and nothing else. Every other change sets further fields. */
function recordsOnlyChildDeletions(changes: ZnodeChanges): boolean {
  return Object.keys(changes).every((field) => field === "pzxid");
}

function createChangedAfterDeletionError(path: string): CannotMergeError {
  return new CannotMergeError(`the logs change ${path} after deleting it`);
}

function measureEntryBytes(path: string, znode: ZnodeChanges | null | undefined): number {
  if (znode === undefined) return 0;
  if (znode === null) return ENTRY_BYTES + path.length;
  return ENTRY_BYTES + path.length + FIELDS_BYTES + (znode.data?.length ?? 0);
}
