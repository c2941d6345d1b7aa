/**
 * Merges a snapshot's znodes with what later transactions have changed (`log-changes.ts`), and passes the results to a
 * visitor. One merger handles the whole tree, or one part of a large tree.
 *
 * Call `mergeZnode` for each znode of the snapshot, and then `finish`, which adds the znodes that the logs have created.
 *
 * | what has happened to a znode of the snapshot     | what the visitor receives                          |
 * | ------------------------------------------------ | -------------------------------------------------- |
 * | 1. it was deleted                                | nothing                                            |
 * | 2. it was created anew                           | nothing yet: the new znode is among the created    |
 * | 3. it is an ephemeral whose session has ended    | nothing                                            |
 * | 4. nothing                                       | the znode as it is                                 |
 * | 5. it or its list of children was updated        | the znode with its changes                         |
 *
 * An ephemeral can reveal that something which the visitor has already received is wrong. In case 3, its deletion may have raised
 * the pzxid of its parent. And if its session is unknown, the table of sessions needs another entry. The merger then records a
 * *correction*, and the caller runs a second pass with a new merger, which applies the correction.
 */
import { CreatedZnodes } from "./created-znodes";
import { applyLaterChanges, getParentPath, recordChildDeletion, type PartialStat } from "./data-tree";
import { encodeZnode } from "./encode-znode";
import type { LogChanges } from "./log-changes";
import type { MergeContext } from "./merge-context";
import type { MergeCorrections } from "./merge-corrections";
import type { MergedTables } from "./merged-tables";
import type { SnapshotVisitor } from "./snapshot";
import type { ZnodeView } from "./znode";
import {
  CannotMergeError,
  DELETED,
  isCreated,
  isUpdated,
  type ChangedZnodes,
  type ZnodeChanges,
} from "./znode-changes";
import { maxZxid } from "./zxid-order";

export class ZnodeMerger {
  /** Set once this merger has recorded a correction. It completes "reading the snapshot once more, because …". */
  correctionReason: string | undefined;
  private readonly logs: LogChanges;
  private readonly tables: MergedTables;
  private readonly corrections: MergeCorrections;
  private readonly createdZnodes: CreatedZnodes;
  /** The znodes that the logs update but do not create, until they are found in the snapshot. */
  private readonly notYetFound = new Set<string>();

  /** @param changesByPath the changes of the paths that this merger is responsible for */
  constructor(
    { logs, tables, corrections }: MergeContext,
    private readonly changesByPath: ChangedZnodes,
    private readonly visitor: SnapshotVisitor,
  ) {
    this.logs = logs;
    this.tables = tables;
    this.corrections = corrections;
    this.createdZnodes = new CreatedZnodes(changesByPath, (path) => this.passCreated(path));
    for (const [path, entry] of changesByPath) {
      if (isUpdated(entry)) this.notYetFound.add(path);
    }
  }

  /** Handles one znode of the snapshot. The numbers are the rows of the table above. */
  mergeZnode(node: ZnodeView): void {
    const { path } = node;
    const changes = this.changesByPath.get(path);
    // 1 and 2.
    if (changes === DELETED || isCreated(changes)) return;
    this.notYetFound.delete(path);

    // 3.
    const sessionEndZxid = this.findSessionEnd(node);
    if (sessionEndZxid !== undefined) {
      this.correctPzxidIfTooLow(getParentPath(path), sessionEndZxid);
      return;
    }

    // 4.
    if (changes === undefined && !this.corrections.raisedPzxids.has(path)) {
      this.passUnchanged(node);
      return;
    }

    // 5. Creating a child is such an update. Created ephemerals and the znodes that lead to them are *early*: they directly follow
    // their parent, instead of waiting for `finish`.
    this.pass(this.applyChanges(node, changes ?? {}));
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
    return this.logs.sessions.closed.get(node.stat.ephemeralOwner);
  }

  /** Records a correction unless the parent's pzxid is known to reflect that a child was deleted at `deletionZxid`. */
  private correctPzxidIfTooLow(parent: string, deletionZxid: bigint): void {
    const parentChanges = this.changesByPath.get(parent);
    if (parentChanges === DELETED) return;
    if (this.getGuaranteedPzxid(parent, parentChanges) >= deletionZxid) return;
    this.corrections.raisedPzxids.set(parent, deletionZxid);
    this.correctionReason = "sessions with ephemerals have ended since it was written";
  }

  /** Returns the pzxid that a znode gets at least, whatever its value in the snapshot is. */
  private getGuaranteedPzxid(path: string, changes: ZnodeChanges | undefined): bigint {
    // A server may ignore the create of a child once the parent's `cversion` has overflowed. If the logs show any overflow, this
    // znode may be affected too, so its creates guarantee nothing.
    const doCreatesCount = this.logs.overflow.firstParent === undefined;
    return maxZxid([
      changes?.pzxid,
      changes?.lastChildDeleteZxid,
      doCreatesCount ? changes?.lastChildCreateZxid : undefined,
      this.corrections.raisedPzxids.get(path),
    ]);
  }

  private applyChanges(node: ZnodeView, changes: ZnodeChanges): ZnodeView {
    const { tables } = this;
    const { path } = node;
    const stat = applyLaterChanges<PartialStat>(node.stat, changes, this.logs.overflow.childCounter);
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
    const { lastChildCreateZxid, lastChildDeleteZxid, mzxid = 0n } = this.changesByPath.get(path) ?? {};
    const hadChildren = lastChildCreateZxid !== undefined || lastChildDeleteZxid !== undefined;
    if (hadChildren) return false;
    return this.logs.sessions.closed.values().some((sessionEndZxid) => sessionEndZxid > mzxid);
  }
}

/** The changes hold data as latin1 strings, to save memory. */
function toBytes(data: string | null | undefined): Buffer | null {
  return typeof data === "string" ? Buffer.from(data, "latin1") : null;
}
