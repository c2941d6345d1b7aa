/**
 * Applies the changes of later transactions to a snapshot while it streams past. The result is the tree that a server
 * has after loading both, without starting a server and without holding the tree in memory.
 *
 * A server only requires that a parent precedes its children (`DataTree.deserialize`), so the znodes that the logs create
 * come last, where they can be written at the reader's pace. Ephemerals and their ancestors are the exception: they
 * stay in depth-first order, by which `replayed-tree.ts` finds their parents.
 */
import { encodeInt, type Bytes } from "./jute-stream";
import { CannotMergeError, type LogChanges, type ZnodeChanges } from "./log-changes";
import { getParentPath } from "./replayed-tree";
import { walkSnapshot, type SnapshotVisitor } from "./snapshot";
import { ZNODE_TAIL_BYTES, ZnodeView, type StatPersisted } from "./znode";

/**
 * A session that the logs close owned ephemerals in the snapshot. Their deletion changes the pzxid of their parents,
 * which had already been passed on. The changes now include these parents, so a second merge with them succeeds.
 */
export class MergeAgainError extends CannotMergeError {}

export interface MergeVisitor extends SnapshotVisitor {
  /** If so, an ephemeral without a session does no harm. @default false */
  readonly dropsEphemerals?: boolean;
}

/** The number of created znodes after which the caller may write its output. */
const ZNODES_PER_BATCH = 1_000;
/** The key of the open ACL, which needs no entry in the ACL table. */
const OPEN_ACL_KEY = -1;
/** The znodes that a server without a snapshot starts with. */
const EMPTY_TREE_PATHS = ["", "/zookeeper", "/zookeeper/quota"];

/**
 * Like `walkSnapshot`, but the visitor sees the tree as of `changes.lastZxid`. Do not trust what it has collected until
 * the walk has ended without an error.
 *
 * @param snapshot undefined if the logs begin with an empty tree
 * @param changes must include every transaction that the snapshot may reflect
 * @throws CannotMergeError if the snapshot and the changes contradict each other
 * @throws BrokenFileError if the snapshot is damaged
 */
export async function* walkMergedSnapshot(
  snapshot: { readonly file: string; readonly bytes: Bytes } | undefined,
  changes: LogChanges,
  visitor: MergeVisitor,
): AsyncGenerator<void, void, void> {
  const merger = new SnapshotMerger(changes, visitor);
  if (snapshot) yield* walkSnapshot(snapshot.file, snapshot.bytes, merger);
  else
    for (const path of EMPTY_TREE_PATHS)
      merger.onNode(encodeZnode({ path, data: Buffer.alloc(0), aclKey: OPEN_ACL_KEY }));
  merger.requireConsistent();
  yield* merger.visitCreatedZnodes();
}

class SnapshotMerger implements SnapshotVisitor {
  private readonly sessions = new Map<bigint, number>();
  /** The encoded ACL lists by key, and the reverse. */
  private readonly aclLists = new Map<number, string>();
  private readonly aclKeys = new Map<string, number>();
  /** The znodes that the logs change but do not create, until they are found in the snapshot. */
  private readonly expected = new Set<string>();
  /** The created ephemerals and their created ancestors, by parent. */
  private readonly depthFirst = new Map<string, Set<string>>();
  private readonly changedPaths = new PathFilter();
  private hasVisitedTables = false;
  private hasOutdatedParents = false;

  constructor(
    private readonly changes: LogChanges,
    private readonly visitor: MergeVisitor,
  ) {
    for (const [path, znode] of changes.znodes) {
      this.changedPaths.add(path);
      if (znode && !isCreated(znode)) this.expected.add(path);
      if (znode?.ephemeralOwner !== undefined) this.keepDepthFirst(path);
    }
  }

  onSession(id: bigint, timeoutMs: number): void {
    if (!this.changes.closedSessions.has(id)) this.sessions.set(id, timeoutMs);
  }

  onAcl(key: number, list: Buffer): void {
    this.addAcl(key, list.toString("latin1"));
  }

  onNode(node: ZnodeView): void {
    if (!this.hasVisitedTables) this.visitTables();
    if (node.kind !== "ephemeral" && !this.changedPaths.mayHave(node)) return this.visitZnode(node);
    const { path } = node;
    const changed = this.changes.znodes.get(path);
    if (changed === null || isCreated(changed)) return;
    if (changed) this.expected.delete(path);
    const closedAt =
      node.kind === "ephemeral" ? this.changes.closedSessions.get(node.stat.ephemeralOwner) : undefined;
    if (closedAt !== undefined) {
      if (this.changes.recordChildDeletion(getParentPath(path), closedAt)) this.hasOutdatedParents = true;
      return;
    }
    this.visitZnode(changed ? this.applyChanges(node, changed) : node);
    if (changed) this.visitDepthFirst(path);
  }

  /** Call this after the last znode of the snapshot. */
  requireConsistent(): void {
    for (const path of this.expected)
      throw new CannotMergeError(`the logs change ${path}, which is not in the snapshot`);
    if (this.hasOutdatedParents)
      throw new MergeAgainError("sessions with ephemerals have ended since the newest snapshot");
  }

  *visitCreatedZnodes(): Generator<void, void, void> {
    let count = 0;
    for (const [path, znode] of this.changes.znodes) {
      if (!isCreated(znode) || this.depthFirst.get(getParentPath(path))?.has(path)) continue;
      this.visitZnode(this.encodeCreated(path));
      if (++count % ZNODES_PER_BATCH === 0) yield;
    }
  }

  private keepDepthFirst(ephemeral: string): void {
    for (let path = ephemeral; isCreated(this.changes.znodes.get(path)); path = getParentPath(path)) {
      const parent = getParentPath(path);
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
    const znode = this.changes.znodes.get(path) ?? {};
    return encodeZnode({ path, data: toBytes(znode.data), aclKey: this.findAclKey(znode.acl) }, znode);
  }

  /** Passes on the sessions and the ACL table, whose sizes precede them and are known only once both were read. */
  private visitTables(): void {
    const { changes, visitor, sessions, aclLists } = this;
    this.hasVisitedTables = true;
    for (const [id, timeoutMs] of changes.openedSessions) sessions.set(id, timeoutMs);
    visitor.onSessionCount?.(sessions.size);
    for (const [id, timeoutMs] of sessions) visitor.onSession?.(id, timeoutMs);

    let lastKey = [...aclLists.keys()].reduce((a, b) => Math.max(a, b), 0);
    for (const znode of changes.znodes.values()) {
      const list = znode?.acl;
      if (list !== undefined && list !== NULL_ACL && !this.aclKeys.has(list)) this.addAcl(++lastKey, list);
    }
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

  private findAclKey(list: string | undefined): number {
    return this.aclKeys.get(list ?? NULL_ACL) ?? OPEN_ACL_KEY;
  }

  private applyChanges(node: ZnodeView, changed: ZnodeChanges): ZnodeView {
    const { stat } = node;
    // The snapshot's pzxid may be the later one, because logs before 3.6 do not name the ephemerals of a closed session.
    const pzxid = changed.pzxid !== undefined && changed.pzxid > stat.pzxid ? changed.pzxid : stat.pzxid;
    const data = changed.data === undefined ? node.data : toBytes(changed.data);
    const aclKey = changed.acl === undefined ? node.aclKey : this.findAclKey(changed.acl);
    return encodeZnode({ path: node.path, data, aclKey }, { ...stat, ...changed, pzxid });
  }

  private visitZnode(node: ZnodeView): void {
    // A leader deletes such an ephemeral when it loads its files, and its followers do not (`ZooKeeperServer.loadData`).
    if (
      !this.visitor.dropsEphemerals &&
      node.kind === "ephemeral" &&
      !this.sessions.has(node.stat.ephemeralOwner)
    )
      throw new CannotMergeError(`the ephemeral ${node.path} belongs to no open session`);
    this.visitor.onNode?.(node);
  }
}

/**
 * A set of paths that may report false positives, and is queried without decoding a znode's path. It hashes only ASCII
 * characters, because those are the same in a path and in its bytes, even if the bytes are not valid UTF-8.
 */
class PathFilter {
  private readonly slots = new Uint8Array(1 << PATH_HASH_BITS);

  add(path: string): void {
    const bytes = Buffer.from(path);
    this.slots[hashPath(bytes, 0, bytes.length)] = 1;
  }

  mayHave({ buffer, start, pathEnd }: ZnodeView): boolean {
    return this.slots[hashPath(buffer, start + 4, pathEnd)] === 1;
  }
}

const PATH_HASH_BITS = 20;
const FNV_PRIME = 0x0100_0193;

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

function isCreated(znode: ZnodeChanges | null | undefined): boolean {
  return znode?.czxid !== undefined;
}

function toBytes(data: string | null | undefined): Buffer | null {
  return typeof data === "string" ? Buffer.from(data, "latin1") : null;
}

/** Encodes a znode record as `znode.ts` describes it. Missing fields of the stat are zero. */
function encodeZnode(
  { path, data, aclKey }: Pick<ZnodeView, "path" | "data" | "aclKey">,
  stat: Partial<StatPersisted> = {},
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
  for (const long of [stat.ephemeralOwner, stat.pzxid]) offset = record.writeBigInt64BE(long ?? 0n, offset);
  const view = new ZnodeView();
  view.moveTo(record, 0);
  return view;
}
