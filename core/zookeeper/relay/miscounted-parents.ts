/**
 * Tells which deletes must wait until the leader has applied an earlier closeSession.
 *
 * A leader checks each request against its tree plus the requests that it has not applied yet. A closeSession removes
 * the ephemerals from that view, but does not lower their parents' child counts (`PrepRequestProcessor`, 3.4 to 3.9).
 * Later requests inherit the wrong count, so deleting such a parent fails until all of them have been applied.
 */
import { getParentPath } from "../protocol/files/replayed-tree";
import { listTxnChanges, type Txn } from "../protocol/files/txn";
import { OpCode } from "../protocol/files/txn-types";
import { RELAYED_TXN_LOCATION } from "../protocol/transaction";

/** Limits the memory. A larger set of paths is dropped, and any znode then counts as one of them. */
const MAX_PARENTS = 1_000;

export class MiscountedParents {
  /** The parents of each session's ephemerals. They are unknown for a session that is older than this relay. */
  private readonly parentsBySession = new Map<bigint, Set<string>>();
  private miscounted: Set<string> | "any" = new Set();

  /** Call this for each transaction that is sent to the leader. */
  add(txn: Txn): void {
    const parents = this.parentsBySession.get(txn.clientId);
    if (txn.type === OpCode.createSession) {
      if (!parents) this.parentsBySession.set(txn.clientId, new Set());
    } else if (txn.type === OpCode.closeSession) {
      this.parentsBySession.delete(txn.clientId);
      if (!parents || this.miscounted === "any" || this.miscounted.size > MAX_PARENTS)
        this.miscounted = "any";
      else for (const path of parents) this.miscounted.add(path);
    } else if (parents) {
      for (const change of listTxnChanges(RELAYED_TXN_LOCATION, txn))
        if (change.kind === "create" && change.ephemeralOwner === txn.clientId)
          parents.add(getParentPath(change.path));
      if (parents.size > MAX_PARENTS) this.parentsBySession.delete(txn.clientId);
    }
  }

  /** Whether the transaction deletes a znode whose children the leader may miscount. */
  isAnyDeletedBy(txn: Txn): boolean {
    const { miscounted } = this;
    if (miscounted !== "any" && miscounted.size === 0) return false;
    return listTxnChanges(RELAYED_TXN_LOCATION, txn).some(
      ({ kind, path }) => kind === "delete" && (miscounted === "any" || miscounted.has(path)),
    );
  }

  /** Call this when the leader has applied everything that was sent. */
  clear(): void {
    this.miscounted = new Set();
  }
}
