/**
 * Merges a snapshot's znodes with what later transactions have changed (`log-changes.ts`), and passes the results to a
 * visitor. `merge-snapshot.ts` uses one merger for the whole tree, or one for each part of a large tree.
 *
 * Call `mergeZnode` for each znode of the snapshot, and then `finish`, which adds the znodes that the logs have created.
 *
 * | what has happened to a znode of the snapshot | what the visitor receives                    |
 * | -------------------------------------------- | -------------------------------------------- |
 * | nothing                                      | the znode as it is                           |
 * | it or its list of children was updated       | the znode with its changes                   |
 * | it was deleted, or its session has ended     | nothing                                      |
 * | it was created anew                          | the new znode, among the other created ones  |
 *
 * An ephemeral can reveal that something which the visitor has already received is wrong: the pzxid of its parent, or the
 * table of sessions. The merger then records a *correction*, and the caller runs a second merge, which applies it.
 */
import { CannotMergeError, isCreated, type ChangedZnodes, type ZnodeChanges } from "./change-store";
import { CreatedZnodes } from "./created-znodes";
import { combineStats, getParentPath, recordChildDeletion, type PartialStat } from "./data-tree";
import { encodeZnode } from "./encode-znode";
import type { LogChanges } from "./log-changes";
import type { MergeCorrections } from "./merge-corrections";
import type { MergedTables } from "./merged-tables";
import type { SnapshotVisitor } from "./snapshot";
import type { ZnodeView } from "./znode";
import { maxZxid } from "./zxid-order";

/** What all mergers of one tree share. */
interface MergeContext {
  readonly changes: LogChanges;
  /** The sessions and ACL lists of the merged snapshot. */
  readonly tables: MergedTables;
  readonly corrections: MergeCorrections;
}

export class ZnodeMerger {
  /** Set once this merger has recorded a correction. It completes "reading the snapshot once more, because …". */
  correctionReason: string | undefined;
  private readonly logs: LogChanges;
  private readonly tables: MergedTables;
  private readonly corrections: MergeCorrections;
  private readonly createdZnodes: CreatedZnodes;
  /** The znodes that the logs update but do not create, until they are found in the snapshot. */
  private readonly notYetFound = new Set<string>();

  /** @param changesByPath the changes of the paths that this merger is responsible for. `null` means deleted. */
  constructor(
    { changes, tables, corrections }: MergeContext,
    private readonly changesByPath: ChangedZnodes,
    private readonly visitor: SnapshotVisitor,
  ) {
    this.logs = changes;
    this.tables = tables;
    this.corrections = corrections;
    this.createdZnodes = new CreatedZnodes(changesByPath, (path) => this.passCreated(path));
    for (const [path, znodeChanges] of changesByPath) {
      const isUpdated = znodeChanges !== null && !isCreated(znodeChanges);
      if (isUpdated) this.notYetFound.add(path);
    }
  }

  /** Passes on a znode of the snapshot with its changes, unless it no longer exists. */
  mergeZnode(node: ZnodeView): void {
    const { path } = node;
    const changes = this.changesByPath.get(path);
    const isDeleted = changes === null;
    if (isDeleted || isCreated(changes)) return;
    this.notYetFound.delete(path);

    const sessionEndZxid = this.findSessionEnd(node);
    if (sessionEndZxid !== undefined) return this.raisePzxidInNextMerge(getParentPath(path), sessionEndZxid);

    const isUnchanged = changes === undefined && !this.corrections.raisedPzxids.has(path);
    if (isUnchanged) return this.passUnchanged(node);

    this.pass(this.applyChanges(node, changes ?? {}));
    // Creating a child changes the parent's stat, so only a changed znode can have created descendants.
    this.createdZnodes.visitEarlyDescendants(path);
  }

  /** Passes on a znode of the snapshot as it is. A caller may use this instead of `mergeZnode` if it knows of no change. */
  passUnchanged(node: ZnodeView): void {
    this.tables.requireStoredAclKey(node);
    this.pass(node);
  }

  /** Passes on the remaining created znodes, and yields now and then, so that the caller can write its output. */
  *finish(): Generator<void, void, void> {
    for (const path of this.notYetFound) {
      if (!this.mayHaveEndedWithSession(path))
        throw new CannotMergeError(`the logs change ${path}, which is not in the snapshot`);
    }
    yield* this.createdZnodes.visitRest();
  }

  /** If the znode is an ephemeral whose session the logs close, returns the zxid at which they do. */
  private findSessionEnd(node: ZnodeView): bigint | undefined {
    if (node.kind !== "ephemeral") return undefined;
    return this.logs.closedSessions.get(node.stat.ephemeralOwner);
  }

  /** Records that the end of a session has deleted a child at `zxid`, unless the parent's pzxid is that high anyway. */
  private raisePzxidInNextMerge(parent: string, zxid: bigint): void {
    const changes = this.changesByPath.get(parent);
    const isDeleted = changes === null;
    if (isDeleted) return;
    // Creating a child raises the pzxid too, except on a parent whose `cversion` has overflowed. Only the first such
    // parent is known, so after any overflow we rely on no create.
    const hasOverflow = this.logs.overflowedParent !== undefined;
    const lastChildCreateZxid = hasOverflow ? undefined : changes?.lastChildCreateZxid;
    const { raisedPzxids } = this.corrections;
    const knownPzxid = maxZxid([changes?.pzxid, lastChildCreateZxid, raisedPzxids.get(parent)]);
    if (knownPzxid >= zxid) return;
    raisedPzxids.set(parent, zxid);
    this.correctionReason = "sessions with ephemerals have ended since it was written";
  }

  private applyChanges(node: ZnodeView, changes: ZnodeChanges): ZnodeView {
    const { tables } = this;
    const { path } = node;
    const stat = combineStats<PartialStat>(node.stat, changes, this.logs.childCounter);
    const raisedPzxid = this.corrections.raisedPzxids.get(path);
    if (raisedPzxid !== undefined) recordChildDeletion(stat, raisedPzxid);
    const data = changes.data === undefined ? node.data : toBytes(changes.data);
    const aclKey =
      changes.acl === undefined ? tables.requireStoredAclKey(node) : tables.findAclKey(changes.acl);
    return encodeZnode({ path, data, aclKey }, stat);
  }

  private passCreated(path: string): void {
    const changes = this.changesByPath.get(path) ?? {};
    const aclKey = this.tables.findAclKey(changes.acl);
    this.pass(encodeZnode({ path, data: toBytes(changes.data), aclKey }, changes));
  }

  /** Gives a znode to the visitor. An ephemeral without a session is recorded as an orphan, whose session the next merge adds. */
  private pass(node: ZnodeView): void {
    if (node.kind === "ephemeral" && !this.tables.hasSession(node.stat.ephemeralOwner)) {
      this.corrections.orphans.set(node.stat.ephemeralOwner, node.path);
      this.correctionReason = "it has ephemerals without a session";
    }
    this.visitor.onNode?.(node);
  }

  /**
   * The logs update this znode, but the snapshot lacks it. That is no contradiction if the znode was an ephemeral, and its
   * session ended before the server got to writing it to the snapshot. Logs before 3.6 do not name the ephemerals of a
   * closed session, so we accept any znode that had no children, if any session ended after its last change.
   */
  private mayHaveEndedWithSession(path: string): boolean {
    const { pzxid, cversion, mzxid = 0n } = this.changesByPath.get(path) ?? {};
    // The changes have a `pzxid` only if a child was deleted, and a `cversion` only if a child was created.
    const hadChildren = pzxid !== undefined || cversion !== undefined;
    if (hadChildren) return false;
    return [...this.logs.closedSessions.values()].some((sessionEndZxid) => sessionEndZxid > mzxid);
  }
}

/** The changes hold data as latin1 strings, to save memory. */
function toBytes(data: string | null | undefined): Buffer | null {
  return typeof data === "string" ? Buffer.from(data, "latin1") : null;
}
