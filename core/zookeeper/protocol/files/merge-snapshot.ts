/**
 * Applies the changes of later transactions to a snapshot. The result is the tree that the server had after the last of
 * them. ZooKeeper's own loader cannot be trusted with that: it may give znodes another znode's ACL (ZOOKEEPER-4846).
 *
 * A server only requires that a parent precedes its children (`DataTree.deserialize`), which leaves two ways to merge:
 * - If the changes fit into memory, they are applied while the snapshot streams past, and the created znodes come last.
 * - Otherwise the snapshot's znodes are partitioned like the changes, in a temporary file. The partitions are then merged
 *   one at a time, from the root down.
 */
import { setImmediate as yieldToEventLoop } from "node:timers/promises";
import {
  combineStats,
  getParentPath,
  recordChildDeletion,
  resolvePzxid,
  type PartialStat,
} from "./data-tree";
import { encodeInt, type Bytes } from "./jute-stream";
import {
  CannotMergeError,
  isCreated,
  type ChangedZnodes,
  type LogChanges,
  type ZnodeChanges,
} from "./log-changes";
import { walkSnapshot, type SnapshotVisitor } from "./snapshot";
import { FNV_PRIME, getPartition, SpillFile } from "./spill-file";
import { ZNODE_TAIL_BYTES, ZnodeView } from "./znode";
import { maxZxid } from "./zxid-order";

/** Undefined if the logs begin with an empty tree. */
type Snapshot = { readonly file: string; readonly bytes: Bytes } | undefined;

/** The number of created znodes after which the caller may write its output. */
const ZNODES_PER_BATCH = 1_000;
/** The key of the open ACL, which needs no entry in the ACL table. */
const OPEN_ACL_KEY = -1;
/** The znodes that a server without a snapshot starts with. */
const EMPTY_TREE_PATHS = ["", "/zookeeper", "/zookeeper/quota"];
/** The timeout of a session that is added for orphaned ephemerals. */
const ORPHAN_SESSION_TIMEOUT_MS = 30_000;

/**
 * An ephemeral has shown that something which precedes it must change: its parent's pzxid, or the sessions. The changes
 * now include that, so a second merge with them succeeds.
 */
class MergeAgainError extends CannotMergeError {}

/** Runs `merge`, which must consume {@link walkMergedSnapshot}, and runs it once more if the walk asks for that. */
export function repeatMergeIfNeeded<Result>(
  merge: () => Promise<Result>,
  log: (line: string) => void,
): Promise<Result> {
  return merge().catch((error: unknown) => {
    if (!(error instanceof MergeAgainError)) throw error;
    log(`reading the snapshot once more, because ${error.message}`);
    return merge();
  });
}

/**
 * Like `walkSnapshot`, but the visitor sees the tree as of `changes.lastZxid`. Do not trust what it has collected until
 * the walk has ended without an error. Call it within {@link repeatMergeIfNeeded}.
 *
 * An ephemeral without a session gets a session, which later expires like any other. Otherwise a leader would delete that
 * ephemeral when it loads the tree, and its followers would not (`ZooKeeperServer.loadData`).
 *
 * @param changes must include every transaction that the snapshot may reflect
 * @throws CannotMergeError if the snapshot and the changes contradict each other
 * @throws BrokenFileError if the snapshot is damaged
 */
export function walkMergedSnapshot(
  snapshot: Snapshot,
  changes: LogChanges,
  visitor: SnapshotVisitor,
): AsyncGenerator<void, void, void> {
  const { inMemory } = changes;
  const tables = new MergedTables(changes);
  if (inMemory) return mergeWhileStreaming(snapshot, new ZnodeMerger(tables, inMemory, visitor));
  return mergeByPartition(snapshot, tables, visitor);
}

async function* mergeWhileStreaming(
  snapshot: Snapshot,
  merger: ZnodeMerger,
): AsyncGenerator<void, void, void> {
  const { tables, znodes, visitor } = merger;
  const changedPaths = new PathFilter([...znodes.keys(), ...tables.changes.childDeletions.keys()]);
  let hasVisitedTables = false;
  yield* walkSnapshotOrEmptyTree(snapshot, tables, (node) => {
    if (!hasVisitedTables) {
      hasVisitedTables = true;
      tables.addAcls(znodes);
      tables.visit(visitor);
    }
    if (node.kind === "ephemeral" || changedPaths.mayHave(node)) merger.mergeZnode(node);
    else merger.visitStored(node);
  });
  yield* merger.finish();
  if (merger.outdatedBy) throw new MergeAgainError(merger.outdatedBy);
}

async function* mergeByPartition(
  snapshot: Snapshot,
  tables: MergedTables,
  visitor: SnapshotVisitor,
): AsyncGenerator<void, void, void> {
  const { changes } = tables;
  const stored = new SpilledZnodes(changes.maxMemoryBytes / 4);
  try {
    yield* walkSnapshotOrEmptyTree(snapshot, tables, (node) => stored.add(node));
    const partitions = [...new Set([...stored.listPartitions(), ...changes.listPartitions()])];
    const mergePartitions = async function* (receiver: SnapshotVisitor) {
      for (const partition of partitions.toSorted((a, b) => a - b)) {
        const merger = new ZnodeMerger(tables, changes.readPartition(partition), receiver);
        tables.addAcls(merger.znodes);
        for (const node of stored.readPartition(partition)) merger.mergeZnode(node);
        yield* merger.finish();
        // The temporary files are read synchronously, and the SSH connections must stay alive meanwhile.
        await yieldToEventLoop();
        yield;
      }
    };
    // The first pass only completes the tables and the parents, which precede the znodes that determine them.
    yield* mergePartitions({});
    tables.visit(visitor);
    yield* mergePartitions(visitor);
  } finally {
    stored.close();
  }
}

async function* walkSnapshotOrEmptyTree(
  snapshot: Snapshot,
  tables: MergedTables,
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

/** The sessions and the ACL table of the merged tree. */
class MergedTables {
  private readonly sessions: Map<bigint, number>;
  /** The encoded ACL lists by key, and the reverse. */
  private readonly aclLists = new Map<number, string>();
  private readonly aclKeys = new Map<string, number>();
  private lastStoredAclKey = 0;
  private addedAcls = 0;

  constructor(readonly changes: LogChanges) {
    this.sessions = new Map(changes.openedSessions);
  }

  addStoredSession(id: bigint, timeoutMs: number): void {
    if (!this.changes.closedSessions.has(id) && !this.sessions.has(id)) this.sessions.set(id, timeoutMs);
  }

  addStoredAcl(key: number, list: Buffer): void {
    this.lastStoredAclKey = Math.max(this.lastStoredAclKey, key);
    this.addAcl(key, list.toString("latin1"));
  }

  /** Gives a key to each list that these znodes use. Call it after the last {@link addStoredAcl}. */
  addAcls(znodes: ChangedZnodes): void {
    for (const znode of znodes.values()) {
      const list = znode?.acl ?? NULL_ACL;
      if (list !== NULL_ACL && !this.aclKeys.has(list))
        this.addAcl(this.lastStoredAclKey + ++this.addedAcls, list);
    }
  }

  hasSession(id: bigint): boolean {
    return this.sessions.has(id) || this.changes.orphans.has(id);
  }

  findAclKey(list: string | undefined): number {
    return this.aclKeys.get(list ?? NULL_ACL) ?? OPEN_ACL_KEY;
  }

  /** A key that the snapshot's own table lacks may since have been given to another list, so it must not be passed on. */
  requireStoredAclKey(node: ZnodeView): number {
    const { aclKey } = node;
    if (aclKey === OPEN_ACL_KEY || (aclKey <= this.lastStoredAclKey && this.aclLists.has(aclKey)))
      return aclKey;
    throw new CannotMergeError(`the ACL of ${node.path || "/"} is neither in the snapshot nor in the logs`);
  }

  visit(visitor: SnapshotVisitor): void {
    const { sessions, aclLists } = this;
    for (const id of this.changes.orphans.keys()) sessions.set(id, ORPHAN_SESSION_TIMEOUT_MS);
    visitor.onSessionCount?.(sessions.size);
    for (const [id, timeoutMs] of sessions) visitor.onSession?.(id, timeoutMs);
    visitor.onAclCount?.(aclLists.size);
    for (const [key, list] of aclLists) {
      const record = Buffer.alloc(8 + list.length);
      record.write(list, record.writeBigInt64BE(BigInt(key)), "latin1");
      visitor.onAcl?.(key, record.subarray(8), record);
    }
  }

  private addAcl(key: number, list: string): void {
    this.aclLists.set(key, list);
    this.aclKeys.set(list, key);
  }
}

/** Merges some of the snapshot's znodes with all changes of the same paths. */
class ZnodeMerger {
  /** Why something that was already passed on has turned out to be wrong. */
  outdatedBy: string | undefined;
  /** The znodes that the logs change but do not create, until they are found in the snapshot. */
  private readonly expected = new Set<string>();
  /**
   * The created ephemerals and their created ancestors, by parent. They directly follow their parents, which saves
   * `expected-tree.ts` a second reading during the write pause.
   */
  private readonly depthFirst = new Map<string, Set<string>>();

  constructor(
    readonly tables: MergedTables,
    readonly znodes: ChangedZnodes,
    readonly visitor: SnapshotVisitor,
  ) {
    for (const [path, znode] of znodes) {
      if (znode && !isCreated(znode)) this.expected.add(path);
      if (znode?.ephemeralOwner !== undefined) this.keepDepthFirst(path);
    }
  }

  mergeZnode(node: ZnodeView): void {
    const { closedSessions, childDeletions } = this.tables.changes;
    const { path } = node;
    const changed = this.znodes.get(path);
    if (changed === null || isCreated(changed)) return;
    this.expected.delete(path);
    const closedAt = node.kind === "ephemeral" ? closedSessions.get(node.stat.ephemeralOwner) : undefined;
    if (closedAt !== undefined) return this.recordChildDeletion(getParentPath(path), closedAt);
    if (!changed && !childDeletions.has(path)) return this.visitStored(node);
    this.visitZnode(this.applyChanges(node, changed ?? {}));
    this.visitDepthFirst(path);
  }

  /** Passes on a znode that the logs do not change. */
  visitStored(node: ZnodeView): void {
    this.tables.requireStoredAclKey(node);
    this.visitZnode(node);
  }

  /** Passes on the created znodes. Call this after the last znode of the snapshot. */
  *finish(): Generator<void, void, void> {
    for (const path of this.expected)
      if (!this.mayHaveEndedWithSession(path))
        throw new CannotMergeError(`the logs change ${path}, which is not in the snapshot`);
    let count = 0;
    for (const [path, znode] of this.znodes) {
      if (!isCreated(znode) || this.depthFirst.get(getParentPath(path))?.has(path)) continue;
      this.visitZnode(this.encodeCreated(path));
      if (++count % ZNODES_PER_BATCH === 0) yield;
    }
  }

  /**
   * Whether a znode that the snapshot lacks may be an ephemeral whose session ended after its last change, and before its
   * turn in the snapshot. Logs before 3.6 do not name the ephemerals of a closed session.
   */
  private mayHaveEndedWithSession(path: string): boolean {
    const { pzxid, cversion, mzxid = 0n } = this.znodes.get(path) ?? {};
    const hadChildren = pzxid !== undefined || cversion !== undefined;
    return !hadChildren && [...this.tables.changes.closedSessions.values()].some((zxid) => zxid > mzxid);
  }

  private recordChildDeletion(parent: string, zxid: bigint): void {
    const { childDeletions, overflowedParent } = this.tables.changes;
    const changed = this.znodes.get(parent);
    // A saturated counter ignores a create, which then does not supersede this deletion.
    const createdAt = overflowedParent === undefined ? changed?.cversionZxid : undefined;
    if (changed === null || maxZxid([changed?.pzxid, createdAt, childDeletions.get(parent)]) >= zxid) return;
    childDeletions.set(parent, zxid);
    this.outdatedBy = "sessions with ephemerals have ended since it was written";
  }

  private keepDepthFirst(ephemeral: string): void {
    for (let path = ephemeral; isCreated(this.znodes.get(path)); path = getParentPath(path)) {
      const parent = getParentPath(path);
      // A parent in another partition has been passed on long before.
      if (!this.znodes.has(parent)) return;
      this.depthFirst.set(parent, (this.depthFirst.get(parent) ?? new Set<string>()).add(path));
    }
  }

  private visitDepthFirst(parent: string): void {
    const pending = [...(this.depthFirst.get(parent) ?? [])];
    for (let path = pending.pop(); path !== undefined; path = pending.pop()) {
      this.visitZnode(this.encodeCreated(path));
      for (const child of this.depthFirst.get(path) ?? []) pending.push(child);
    }
  }

  private encodeCreated(path: string): ZnodeView {
    const znode = this.znodes.get(path) ?? {};
    return encodeZnode({ path, data: toBytes(znode.data), aclKey: this.tables.findAclKey(znode.acl) }, znode);
  }

  private applyChanges(node: ZnodeView, changed: ZnodeChanges): ZnodeView {
    const { tables } = this;
    const { path } = node;
    const stat = combineStats<PartialStat>(node.stat, changed, tables.changes.childCounter);
    recordChildDeletion(stat, tables.changes.childDeletions.get(path));
    const data = changed.data === undefined ? node.data : toBytes(changed.data);
    const aclKey =
      changed.acl === undefined ? tables.requireStoredAclKey(node) : tables.findAclKey(changed.acl);
    return encodeZnode({ path, data, aclKey }, stat);
  }

  private visitZnode(node: ZnodeView): void {
    if (node.kind === "ephemeral" && !this.tables.hasSession(node.stat.ephemeralOwner)) {
      this.tables.changes.orphans.set(node.stat.ephemeralOwner, node.path);
      this.outdatedBy = "it has ephemerals without a session";
    }
    this.visitor.onNode?.(node);
  }
}

/** The znodes of a snapshot in a temporary file, by partition. */
class SpilledZnodes {
  private readonly file = new SpillFile();
  private readonly pending = new Map<number, string[]>();
  private pendingBytes = 0;

  constructor(private readonly maxPendingBytes: number) {}

  add({ path, buffer, start, end }: ZnodeView): void {
    const partition = getPartition(path);
    const records = this.pending.get(partition) ?? [];
    records.push(buffer.toString("latin1", start, end));
    this.pending.set(partition, records);
    this.pendingBytes += end - start;
    if (this.pendingBytes > this.maxPendingBytes) this.flush();
  }

  /** Call this after the last {@link add}. */
  listPartitions(): number[] {
    this.flush();
    return this.file.partitions;
  }

  *readPartition(partition: number): Generator<ZnodeView, void, void> {
    const view = new ZnodeView();
    for (const block of this.file.read(partition))
      for (let offset = 0; offset < block.length; offset = view.end) {
        view.moveTo(block, offset);
        yield view;
      }
  }

  close(): void {
    this.file.close();
  }

  private flush(): void {
    for (const [partition, records] of this.pending)
      this.file.append(partition, Buffer.from(records.join(""), "latin1"));
    this.pending.clear();
    this.pendingBytes = 0;
  }
}

/**
 * A set of paths that may report false positives, and is queried without decoding a znode's path. It hashes only ASCII
 * characters, because those are the same in a path and in its bytes, even if the bytes are not valid UTF-8.
 */
class PathFilter {
  private readonly slots = new Uint8Array(1 << PATH_HASH_BITS);

  constructor(paths: Iterable<string>) {
    for (const path of paths) {
      const bytes = Buffer.from(path);
      this.slots[hashPath(bytes, 0, bytes.length)] = 1;
    }
  }

  mayHave({ buffer, start, pathEnd }: ZnodeView): boolean {
    return this.slots[hashPath(buffer, start + 4, pathEnd)] === 1;
  }
}

const PATH_HASH_BITS = 20;

function hashPath(bytes: Buffer, start: number, end: number): number {
  let hash = 0;
  for (let offset = start; offset < end; offset++) {
    const byte = bytes[offset] ?? 0;
    if (byte < 0x80) hash = Math.imul(hash ^ byte, FNV_PRIME);
  }
  return hash & ((1 << PATH_HASH_BITS) - 1);
}

/** A null ACL list, which counts as the open ACL (`ReferenceCountedACLCache.convertAcls`). */
const NULL_ACL = encodeInt(-1).toString("latin1");

function toBytes(data: string | null | undefined): Buffer | null {
  return typeof data === "string" ? Buffer.from(data, "latin1") : null;
}

/** Encodes a znode record as `znode.ts` describes it. Missing fields of the stat are zero. */
function encodeZnode(
  { path, data, aclKey }: Pick<ZnodeView, "path" | "data" | "aclKey">,
  stat: PartialStat = {},
): ZnodeView {
  const pathBytes = Buffer.byteLength(path);
  const record = Buffer.allocUnsafe(8 + pathBytes + (data?.length ?? 0) + ZNODE_TAIL_BYTES);
  let offset = record.writeInt32BE(pathBytes);
  offset += record.write(path, offset);
  offset = record.writeInt32BE(data?.length ?? -1, offset);
  offset += data?.copy(record, offset) ?? 0;
  for (const long of [BigInt(aclKey), stat.czxid, stat.mzxid, stat.ctime, stat.mtime])
    offset = record.writeBigInt64BE(long ?? 0n, offset);
  for (const int of [stat.version, stat.cversion, stat.aversion])
    offset = record.writeInt32BE(int ?? 0, offset);
  for (const long of [stat.ephemeralOwner, resolvePzxid(stat)])
    offset = record.writeBigInt64BE(long ?? 0n, offset);
  const view = new ZnodeView();
  view.moveTo(record, 0);
  return view;
}
