/**
 * Collects the net effect of the transactions that follow a snapshot, so that `merge-snapshot.ts` can apply them while
 * the snapshot streams past. The net effect is the sessions that were opened or closed, and for each changed znode either
 * the final values of its changed fields, or that it was deleted.
 *
 * A server writes a snapshot while it keeps committing, so each znode in the file may or may not reflect any of these
 * transactions. That does not matter here, because a transaction states resulting values and not increments
 * (`data-tree.ts`), so applying it a second time changes nothing.
 *
 * The logs can be larger than our memory. If the changed znodes outgrow a limit, their store (`change-store.ts`) *spills*
 * them to a temporary file. They must then be read back one *partition* at a time, which is a small share of the paths.
 *
 * Use the class in this order:
 * 1. `addSnapshotTxn`, and then `add` for each later record of the logs.
 * 2. `inMemory`, or if that is undefined, `listPartitions` and `readPartition`.
 * 3. `close`.
 */
import { CannotMergeError, ChangeStore, type ChangedZnodes, type ZnodeChanges } from "./change-store";
import {
  createStat,
  getParentPath,
  mayHaveOverflowedCounter,
  recordChildCreation,
  recordChildDeletion,
  recordUpdate,
  type ChildCounter,
} from "./data-tree";
import { formatZxid } from "./file-name";
import { LoggedEphemerals } from "./logged-ephemerals";
import {
  listClosedEphemerals,
  listTxnChanges,
  parseTxn,
  readTreeDigest,
  type TreeChange,
  type Txn,
} from "./txn";
import { OpCode } from "./txn-types";

export { CannotMergeError };

export interface LogChangesOptions {
  /** How much memory the changed znodes may take. @default 32 MiB */
  readonly maxMemoryBytes?: number;
  /** The sessions in the snapshot. If known, any other session that the logs open and close takes no memory. */
  readonly snapshotSessions?: ReadonlySet<bigint>;
  /**
   * How the server that wrote these logs is assumed to handle an overflow of `cversion`. A digest in the logs overrides
   * the assumption, because it proves a release in which the counter saturates.
   * @default "wraps"
   */
  readonly childCounter?: ChildCounter;
}

/** Enough for about 100 000 small znodes. By default, a server writes its next snapshot within 100 000 transactions. */
const MAX_MEMORY_BYTES = 32 * 1024 * 1024;

export class LogChanges {
  /** The timeouts of the sessions that were opened and are still open, in milliseconds. */
  readonly openedSessions = new Map<bigint, number>();
  /** For each session that was closed, the zxid at which it was first closed. */
  readonly closedSessions = new Map<bigint, bigint>();
  /** The last transaction that was added. */
  lastZxid: bigint;
  /** The first parent whose `cversion` has overflowed, if any. */
  overflowedParent: string | undefined;
  childCounter: ChildCounter;
  readonly maxMemoryBytes: number;
  private readonly store: ChangeStore;
  private readonly ephemerals = new LoggedEphemerals();
  private lastLoggedDigest: string | undefined;

  /** @param after the zxid in the snapshot's name */
  constructor(
    after: bigint,
    private readonly options: LogChangesOptions = {},
  ) {
    this.lastZxid = after;
    this.childCounter = options.childCounter ?? "wraps";
    this.maxMemoryBytes = options.maxMemoryBytes ?? MAX_MEMORY_BYTES;
    this.store = new ChangeStore(this.maxMemoryBytes);
  }

  /**
   * Adds the transaction whose zxid names the snapshot, before any other. A 3.4 server advances its zxid after the first
   * part of a multi (ZOOKEEPER-3127), so the snapshot may lack the other parts.
   */
  addSnapshotTxn(file: string, payload: Buffer): void {
    const txn = parseTxn(payload);
    if (txn.type === OpCode.multi) this.applyTreeChanges(file, txn);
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
    this.trackDigest(file, txn);
    if (txn.type === OpCode.createSession) this.openedSessions.set(txn.clientId, txn.body.readInt32BE());
    else if (txn.type === OpCode.closeSession) this.closeSession(file, txn);
    else this.applyTreeChanges(file, txn);
    this.store.spillIfFull();
  }

  /** The digest of the server's own tree at {@link lastZxid}. Undefined if the logs have none that can be trusted. */
  get treeDigest(): string | undefined {
    // Once a `cversion` has overflowed, the leader logs digests that match no real tree.
    return this.overflowedParent === undefined ? this.lastLoggedDigest : undefined;
  }

  /** All changed znodes, or undefined if they were spilled. */
  get inMemory(): ChangedZnodes | undefined {
    return this.store.inMemory;
  }

  /** Lists the partitions that have changes. */
  listPartitions(): number[] {
    return this.store.finishAndListPartitions();
  }

  /** @throws CannotMergeError if the changes contradict each other */
  readPartition(partition: number): ChangedZnodes {
    return this.store.readPartition(partition, this.childCounter);
  }

  /** Closes the temporary file, if there is one. */
  close(): void {
    this.store.close();
  }

  private trackDigest(file: string, txn: Txn): void {
    // A failed request has no digest. It leaves the tree as it is, so the previous digest still holds.
    if (txn.type === OpCode.error) return;
    this.lastLoggedDigest = readTreeDigest(file, txn);
    // Digests and the saturating counter both came with 3.6.
    if (this.lastLoggedDigest !== undefined) this.childCounter = "saturates";
  }

  /**
   * Ends a session, and deletes those of its ephemerals that the logs name. The merge drops any other ephemeral of a closed
   * session when it finds that ephemeral in the snapshot.
   */
  private closeSession(file: string, txn: Txn): void {
    const { clientId, zxid } = txn;
    // From 3.6 on, the transaction lists the ephemerals. An ephemeral may be in neither the snapshot nor any other
    // transaction of these logs, and the list is then the only sign that its parent's pzxid has risen.
    const listedEphemerals = listClosedEphemerals(file, txn);
    this.recordSessionEnd(clientId, zxid);
    for (const path of listedEphemerals) this.deleteZnode(path, zxid);
    for (const path of this.ephemerals.listOwnedBy(clientId)) this.deleteZnode(path, zxid);
    this.ephemerals.forgetSession(clientId);
  }

  private recordSessionEnd(session: bigint, zxid: bigint): void {
    const wasOpenedInLogs = this.openedSessions.delete(session);
    const mayBeInSnapshot = this.options.snapshotSessions?.has(session) ?? true;
    // The merge need not hear of a session that has come and gone without a trace in the snapshot.
    if (wasOpenedInLogs && !mayBeInSnapshot) return;
    if (!this.closedSessions.has(session)) this.closedSessions.set(session, zxid);
  }

  private applyTreeChanges(file: string, txn: Txn): void {
    for (const change of listTxnChanges(file, txn)) {
      if (change.kind === "create") this.createZnode(change, txn);
      else if (change.kind === "delete") this.deleteZnode(change.path, txn.zxid);
      else this.updateZnode(change, txn);
    }
  }

  private createZnode(change: Extract<TreeChange, { kind: "create" }>, txn: Txn): void {
    const { clientId, zxid } = txn;
    const { path, data, acl, ephemeralOwner, parentCversion } = change;
    if (parentCversion === undefined)
      throw new CannotMergeError(`${formatZxid(zxid)} does not state the child version of its parent`);

    const parentPath = getParentPath(path);
    const parent = this.store.getOrAddChanges(parentPath);
    recordChildCreation(parent, { cversion: parentCversion, zxid }, this.childCounter);
    if (mayHaveOverflowedCounter(change)) this.overflowedParent ??= parentPath || "/";

    const znode: ZnodeChanges = createStat(ephemeralOwner, txn);
    znode.data = toCompactString(data);
    znode.acl = this.store.internAcl(acl);
    this.store.replaceEntry(path, znode);

    // Containers and TTL znodes also have an `ephemeralOwner`, but it is a marker and not the session.
    const isEphemeral = ephemeralOwner !== 0n && ephemeralOwner === clientId;
    if (isEphemeral) this.ephemerals.add(path, ephemeralOwner);
  }

  private deleteZnode(path: string, zxid: bigint): void {
    this.ephemerals.remove(path);
    this.store.markDeleted(path);
    const parentPath = getParentPath(path);
    if (!this.store.isDeleted(parentPath)) recordChildDeletion(this.store.getOrAddChanges(parentPath), zxid);
  }

  private updateZnode(change: Extract<TreeChange, { kind: "setData" | "setACL" }>, txn: Txn): void {
    // A log calls the root "/", and a snapshot calls it "".
    const znode = this.store.getOrAddChanges(change.path === "/" ? "" : change.path);
    recordUpdate(znode, change, txn);
    if (change.kind === "setACL") znode.acl = this.store.internAcl(change.acl);
    else this.store.setData(znode, toCompactString(change.data));
  }
}

/** A latin1 string holds any bytes, and takes much less memory than a small Buffer. */
function toCompactString(data: Buffer | null): string | null {
  return data === null ? null : data.toString("latin1");
}
