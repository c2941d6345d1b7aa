/**
 * Tells the relay (`request-sender.ts`) which deletes must wait until the destination's leader has applied an earlier
 * closeSession.
 *
 * A leader checks each request against its tree plus the requests that it has not applied yet. A closeSession removes
 * the ephemerals from that view, but does not lower their parents' child counts (`PrepRequestProcessor`, 3.4 to 3.9).
 * Later requests inherit the wrong count, so deleting such a parent fails until all of them have been applied.
 */
import { getParentPath } from "../protocol/files/data-tree";
import { decodeTxn, type Txn, type TxnFields } from "../protocol/files/txn";
import { OpCode } from "../protocol/files/txn-types";
import { RELAYED_TXN_LOCATION } from "../protocol/transaction";

/** Limits the memory. A larger set of paths is dropped, and any znode then counts as one of them. */
const MAX_PARENTS = 1_000;

export class MiscountedParents {
  /** The parents of each session's ephemerals. They are unknown for a session that is older than this relay. */
  private readonly parentsBySession = new Map<bigint, Set<string>>();
  /** The znodes whose children the leader may miscount now. `any` if they are unknown, or too many. */
  private miscounted: Set<string> | "any" = new Set();

  /**
   * Call this for each transaction that is sent to the leader, after `normalizeTxn` has made every create2 a create.
   */
  add(txn: Txn): void {
    if (txn.type === OpCode.createSession) this.openSession(txn.clientId);
    else if (txn.type === OpCode.closeSession) this.closeSession(txn.clientId);
    else this.recordEphemeralParents(txn);
  }

  /** Whether the transaction deletes a znode whose children the leader may miscount. */
  isAnyDeletedBy(txn: Txn): boolean {
    const { miscounted } = this;
    if (miscounted !== "any" && miscounted.size === 0) return false;
    return decodeParts(txn, OpCode.delete).some(
      ({ path }) => miscounted === "any" || miscounted.has(String(path)),
    );
  }

  /** Call this when the leader has applied everything that was sent. */
  clear(): void {
    this.miscounted = new Set();
  }

  private openSession(session: bigint): void {
    // An empty set means that the session is known to have no ephemerals, whereas no entry means that they are unknown.
    if (!this.parentsBySession.has(session)) this.parentsBySession.set(session, new Set());
  }

  private closeSession(session: bigint): void {
    const parents = this.parentsBySession.get(session);
    this.parentsBySession.delete(session);
    if (this.miscounted === "any") return;
    if (!parents || this.miscounted.size > MAX_PARENTS) {
      this.miscounted = "any";
      return;
    }
    for (const path of parents) this.miscounted.add(path);
  }

  private recordEphemeralParents(txn: Txn): void {
    const parents = this.parentsBySession.get(txn.clientId);
    if (!parents) return;
    for (const { ephemeral, path } of decodeParts(txn, OpCode.create))
      if (ephemeral) parents.add(getParentPath(String(path)));
    if (parents.size > MAX_PARENTS) this.parentsBySession.delete(txn.clientId);
  }
}

/**
 * Decodes the operations of one type in a transaction, which may be a multi. That is several times as fast as listing all
 * changes.
 */
function decodeParts(txn: Txn, type: number): TxnFields[] {
  const parts = txn.type === OpCode.multi ? decodeTxn(RELAYED_TXN_LOCATION, txn).parts : [txn];
  return parts.filter((part) => part.type === type).map((part) => decodeTxn(RELAYED_TXN_LOCATION, part));
}
