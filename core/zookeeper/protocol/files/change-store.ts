/**
 * Holds the changed znodes that `log-changes.ts` collects from the logs, within a memory limit.
 *
 * Whenever the changes outgrow that limit, they are *spilled*: moved to a temporary file (`spill-file.ts`), from which
 * they are read back one partition of the paths at a time.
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
 * By path, where the root is `""` as in a snapshot, and `null` stands for a deleted znode. A created znode comes after its
 * created parent.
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

  /** Returns the changes of a znode so far, and starts an empty entry if there are none. */
  getOrAddChanges(path: string): ZnodeChanges {
    const existing = this.znodes.get(path);
    if (existing === null) throw createChangedAfterDeletionError(path);
    if (existing) return existing;
    const znode: ZnodeChanges = {};
    this.replaceEntry(path, znode);
    return znode;
  }

  /** Puts the entry at the end of the map, so that a znode that is created again comes after its parent. */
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

  /** @param znode a result of {@link getOrAddChanges} */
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

  /** Moves the rest of the changes to the temporary file. @returns the partitions that have changes */
  listPartitions(): number[] {
    this.spill();
    return this.spilled.partitions;
  }

  /** @throws CannotMergeError if the changes contradict each other */
  readPartition(partition: number, counter: ChildCounter): ChangedZnodes {
    const znodes = new Map<string, ZnodeChanges | null>();
    for (const block of this.spilled.read(partition)) {
      for (const [path, later] of deserialize(block) as SpilledEntry[]) {
        znodes.set(path, combineChanges({ path, earlier: znodes.get(path), later }, counter));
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
function combineChanges({ path, earlier, later }: SplitChanges, counter: ChildCounter): ZnodeChanges | null {
  const replacesZnode = later === null || isCreated(later);
  if (replacesZnode || earlier === undefined) return later;
  if (earlier !== null) return combineStats(earlier, later, counter);
  // As in `LogChanges.deleteZnode`, the deletion of a child is ignored if its parent is gone already.
  const hasOnlyLostChildren = Object.keys(later).every((field) => field === "pzxid");
  if (hasOnlyLostChildren) return null;
  throw createChangedAfterDeletionError(path);
}

function createChangedAfterDeletionError(path: string): CannotMergeError {
  return new CannotMergeError(`the logs change ${path} after deleting it`);
}

function measureEntryBytes(path: string, znode: ZnodeChanges | null | undefined): number {
  if (znode === undefined) return 0;
  if (znode === null) return ENTRY_BYTES + path.length;
  return ENTRY_BYTES + path.length + FIELDS_BYTES + (znode.data?.length ?? 0);
}
