/**
 * Collects the net effect of the transactions that follow a snapshot, so that `merge-snapshot.ts` can apply them while
 * the snapshot streams past.
 *
 * A server writes a snapshot while it keeps committing, so each znode in the file may or may not reflect any of these
 * transactions. That does not matter here, because a transaction states resulting values and not increments
 * (`data-tree.ts`), so applying it a second time changes nothing.
 *
 * Whenever the changes outgrow their memory limit, they move to a temporary file, from which they are read back one
 * partition at a time.
 */
import { deserialize, serialize } from "node:v8";
import {
  combineStats,
  createStat,
  getParentPath,
  hasCounterOverflowed,
  recordChildCreation,
  recordChildDeletion,
  recordUpdate,
  type ChildCounter,
  type PartialStat,
} from "./data-tree";
import { formatZxid } from "./file-name";
import { getPartition, SpillFile } from "./spill-file";
import {
  listClosedEphemerals,
  listTxnChanges,
  parseTxn,
  readTreeDigest,
  type TreeChange,
  type Txn,
} from "./txn";
import { OpCode } from "./txn-types";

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

export interface LogChangesOptions {
  /** How much memory the changed znodes may take. @default 32 MiB */
  readonly maxMemoryBytes?: number;
  /** The sessions in the snapshot. If known, any other session that the logs open and close takes no memory. */
  readonly snapshotSessions?: ReadonlySet<bigint>;
  /** That of the server whose logs these are. @default `saturates` if the logs have digests, which came with the same release */
  readonly childCounter?: ChildCounter;
}

/** Enough for about 100 000 small znodes. By default, a server writes its next snapshot within 100 000 transactions. */
const MAX_MEMORY_BYTES = 32 * 1024 * 1024;
/** Upper bounds for what V8 needs for a map entry with its key, and for the fields of one znode, without the strings. */
const ENTRY_BYTES = 80;
const FIELDS_BYTES = 200;

/** Call {@link close} when the changes are no longer needed. */
export class LogChanges {
  /** The timeouts of the sessions that were opened and are still open, in milliseconds. */
  readonly openedSessions = new Map<bigint, number>();
  /** For each session that was closed, the zxid at which it was first closed. */
  readonly closedSessions = new Map<bigint, bigint>();
  /** Found by a merge: for each parent, the last zxid at which the end of a session deleted a child in the snapshot. */
  readonly childDeletions = new Map<string, bigint>();
  /** Found by a merge: the owners of ephemerals that have no open session, each with one of these ephemerals. */
  readonly orphans = new Map<bigint, string>();
  /** The last transaction that was added. */
  lastZxid: bigint;
  /** The digest of the server's own tree at {@link lastZxid}, if it logs digests and they can be trusted. */
  treeDigest: string | undefined;
  /** A parent whose counter makes the logged digests useless. See {@link hasCounterOverflowed}. */
  overflowedParent: string | undefined;
  childCounter: ChildCounter;
  readonly maxMemoryBytes: number;
  /** The changes since the last spill. */
  private readonly znodes = new Map<string, ZnodeChanges | null>();
  private readonly spilled = new SpillFile();
  /** The ephemerals that the logs have created and not deleted, in both directions. */
  private readonly ephemeralsByOwner = new Map<bigint, Set<string>>();
  private readonly ephemeralOwners = new Map<string, bigint>();
  /** One copy of each ACL list, since most znodes share a few lists. */
  private readonly acls = new Map<string, string>();
  private memoryBytes = 0;
  private hasSpilled = false;

  /** @param after the zxid in the snapshot's name */
  constructor(
    after: bigint,
    private readonly options: LogChangesOptions = {},
  ) {
    this.lastZxid = after;
    this.childCounter = options.childCounter ?? "wraps";
    this.maxMemoryBytes = options.maxMemoryBytes ?? MAX_MEMORY_BYTES;
  }

  /**
   * Adds the transaction whose zxid names the snapshot, before any other. A 3.4 server advances its zxid after the first
   * part of a multi (ZOOKEEPER-3127), so the snapshot may lack the other parts.
   */
  addSnapshotTxn(file: string, payload: Buffer): void {
    const txn = parseTxn(payload);
    if (txn.type === OpCode.multi)
      for (const change of listTxnChanges(file, txn)) this.applyChange(change, txn);
  }

  /**
   * Adds the next record of a log. Ignores a transaction that precedes the snapshot or was added before.
   * @throws CannotMergeError if the transaction contradicts an earlier one
   * @throws BrokenFileError if the transaction cannot be decoded
   */
  add(file: string, payload: Buffer): void {
    const txn = parseTxn(payload);
    if (txn.zxid <= this.lastZxid) return;
    this.lastZxid = txn.zxid;
    // A failed request has no digest, and leaves the tree as it is.
    if (txn.type !== OpCode.error) this.treeDigest = readTreeDigest(file, txn);
    if (this.treeDigest !== undefined) this.childCounter = "saturates";
    if (txn.type === OpCode.createSession) this.openedSessions.set(txn.clientId, txn.body.readInt32BE());
    else if (txn.type === OpCode.closeSession) this.closeSession(txn, listClosedEphemerals(file, txn));
    else for (const change of listTxnChanges(file, txn)) this.applyChange(change, txn);
    if (this.overflowedParent !== undefined) this.treeDigest = undefined;
    // Each spill leaves its changes as garbage, of which V8 lets several times as much pile up, so later ones are smaller.
    if (this.memoryBytes > this.maxMemoryBytes / (this.hasSpilled ? 4 : 1)) this.spill();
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
  readPartition(partition: number): ChangedZnodes {
    const znodes = new Map<string, ZnodeChanges | null>();
    for (const block of this.spilled.read(partition))
      for (const [path, later] of deserialize(block) as Entry[])
        znodes.set(path, combineChanges([path, later], znodes.get(path), this.childCounter));
    return znodes;
  }

  close(): void {
    this.spilled.close();
  }

  private spill(): void {
    const partitions = new Map<number, Entry[]>();
    for (const entry of this.znodes) {
      const partition = getPartition(entry[0]);
      const entries = partitions.get(partition) ?? [];
      entries.push(entry);
      partitions.set(partition, entries);
    }
    for (const [partition, entries] of partitions) this.spilled.append(partition, serialize(entries));
    this.znodes.clear();
    this.acls.clear();
    this.memoryBytes = 0;
    this.hasSpilled = true;
  }

  /**
   * @param loggedEphemerals needed for an ephemeral that was deleted after its parent was written to the snapshot, and
   * before its own turn. If the log does not name it, the parent keeps its old pzxid, as it does in ZooKeeper's replay.
   */
  private closeSession({ clientId, zxid }: Txn, loggedEphemerals: readonly string[]): void {
    const wasOpenedHere = this.openedSessions.delete(clientId);
    const isOnlyInLogs = wasOpenedHere && this.options.snapshotSessions?.has(clientId) === false;
    if (!isOnlyInLogs && !this.closedSessions.has(clientId)) this.closedSessions.set(clientId, zxid);
    for (const path of loggedEphemerals) this.deleteZnode(path, zxid);
    for (const path of this.ephemeralsByOwner.get(clientId) ?? []) this.deleteZnode(path, zxid);
    this.ephemeralsByOwner.delete(clientId);
  }

  private applyChange(change: TreeChange, txn: Txn): void {
    if (change.kind === "create") return this.createZnode(change, txn);
    if (change.kind === "delete") return this.deleteZnode(change.path, txn.zxid);
    const znode = this.requireChanges(change.path === "/" ? "" : change.path);
    recordUpdate(znode, change, txn);
    if (change.kind === "setACL") {
      znode.acl = this.internAcl(change.acl);
      return;
    }
    this.memoryBytes += (change.data?.length ?? 0) - (znode.data?.length ?? 0);
    znode.data = change.data && change.data.toString("latin1");
  }

  private createZnode(change: Extract<TreeChange, { kind: "create" }>, txn: Txn): void {
    const { clientId, zxid } = txn;
    const { path, data, acl, ephemeralOwner, parentCversion } = change;
    if (parentCversion === undefined)
      throw new CannotMergeError(`${formatZxid(zxid)} does not state the child version of its parent`);
    const parent = this.requireChanges(getParentPath(path));
    recordChildCreation(parent, { cversion: parentCversion, cversionZxid: zxid }, this.childCounter);
    if (hasCounterOverflowed(change)) this.overflowedParent ??= getParentPath(path) || "/";
    const znode: ZnodeChanges = createStat(ephemeralOwner, txn);
    znode.data = data && data.toString("latin1");
    znode.acl = this.internAcl(acl);
    this.replaceEntry(path, znode);
    // Containers and TTL znodes have a marker in place of an owner.
    if (ephemeralOwner === 0n || ephemeralOwner !== clientId) return;
    this.ephemeralOwners.set(path, ephemeralOwner);
    const paths = this.ephemeralsByOwner.get(ephemeralOwner) ?? new Set();
    this.ephemeralsByOwner.set(ephemeralOwner, paths.add(path));
  }

  private deleteZnode(path: string, zxid: bigint): void {
    const owner = this.ephemeralOwners.get(path);
    if (owner !== undefined) this.ephemeralsByOwner.get(owner)?.delete(path);
    this.ephemeralOwners.delete(path);
    this.replaceEntry(path, null);
    const parent = getParentPath(path);
    if (this.znodes.get(parent) !== null) recordChildDeletion(this.requireChanges(parent), zxid);
  }

  private requireChanges(path: string): ZnodeChanges {
    const known = this.znodes.get(path);
    if (known === null) throw createChangedAfterDeletionError(path);
    if (known) return known;
    const znode: ZnodeChanges = {};
    this.replaceEntry(path, znode);
    return znode;
  }

  /** Puts the entry at the end of the map. */
  private replaceEntry(path: string, znode: ZnodeChanges | null): void {
    this.memoryBytes += measureEntryBytes(path, znode) - measureEntryBytes(path, this.znodes.get(path));
    this.znodes.delete(path);
    this.znodes.set(path, znode);
  }

  private internAcl(encoded: Buffer): string {
    const list = encoded.toString("latin1");
    const known = this.acls.get(list);
    if (known !== undefined) return known;
    this.memoryBytes += ENTRY_BYTES + list.length;
    this.acls.set(list, list);
    return list;
  }
}

export function isCreated(znode: ZnodeChanges | null | undefined): boolean {
  return znode?.czxid !== undefined;
}

type Entry = [path: string, changes: ZnodeChanges | null];

/** Combines a znode's changes from before and after a spill, with the same result as if there had been none. */
function combineChanges(
  [path, later]: Entry,
  earlier: Entry[1] | undefined,
  counter: ChildCounter,
): Entry[1] {
  if (later === null || earlier === undefined || isCreated(later)) return later;
  if (earlier !== null) return combineStats(earlier, later, counter);
  if (Object.keys(later).every((field) => field === "pzxid")) return null;
  throw createChangedAfterDeletionError(path);
}

function createChangedAfterDeletionError(path: string): CannotMergeError {
  return new CannotMergeError(`the logs change ${path} after deleting it`);
}

function measureEntryBytes(path: string, znode: ZnodeChanges | null | undefined): number {
  if (znode === undefined) return 0;
  return ENTRY_BYTES + path.length + (znode ? FIELDS_BYTES + (znode.data?.length ?? 0) : 0);
}
