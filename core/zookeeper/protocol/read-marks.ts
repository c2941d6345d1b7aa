/**
 * Reads back what earlier relays have recorded in the destination's transaction log (`mark.ts`), so that a new relay can
 * continue where they ended.
 */
import { findTxnErrorCode, parseTxn, type Txn } from "./files/txn";
import { OpCode } from "./files/txn-types";
import {
  decodeZxidFromCxid,
  isForeignWrite,
  isLateRequestCode,
  isMilestone,
  isRelayed,
  parseTxnHeader,
  RESTORED_AT_CUTOVER_CXID,
  VERIFIED_CXIDS,
  type VerifiedPosition,
} from "./mark";

/**
 * Derives the relay's position from the destination's log. Add transactions in order, starting anywhere in the log.
 *
 * A *milestone* is a record with a whole zxid of the old ensemble. Each relayed transaction after it carries only the
 * low bits of its original zxid, its *mark*, from which the position is advanced.
 */
export class RelayPositionReader {
  /** The old ensemble's last transaction that the destination holds. Undefined until a milestone has been read. */
  position: bigint | undefined;
  /** Transactions that did not come from the relay. */
  readonly foreign: Buffer[] = [];
  /**
   * The first relayed request that has failed. Later requests were still applied, so {@link position} alone would hide
   * that the destination lacks a transaction.
   */
  failed: Txn | undefined;
  /** Sessions whose own timeouts an interrupted cutover has restored, so that their expiry is not a foreign write. */
  private readonly mayExpire = new Set<bigint>();

  add(payload: Buffer): void {
    const header = parseTxnHeader(payload);
    if (isMilestone(header)) {
      const milestoneZxid = header.clientId;
      if (this.position === undefined || milestoneZxid > this.position) this.position = milestoneZxid;
    } else if (header.type === OpCode.createSession && header.cxid === RESTORED_AT_CUTOVER_CXID) {
      this.mayExpire.add(header.clientId);
    } else if (isForeignWrite(header)) {
      const isPermittedExpiry = header.type === OpCode.closeSession && this.mayExpire.has(header.clientId);
      if (!isPermittedExpiry) this.foreign.push(payload);
    } else if (isRelayed(header)) {
      this.addRelayed(parseTxn(payload), header.cxid);
    }
  }

  private addRelayed(txn: Txn, mark: number): void {
    const code = findTxnErrorCode("the copy's log", txn);
    if (code !== undefined && !isLateRequestCode(code)) this.failed ??= txn;
    if (code === undefined && this.position !== undefined)
      this.position = decodeZxidFromCxid(mark, this.position);
  }
}

/** Finds the last complete {@link VerifiedPosition} in the destination's log. Add transactions in order. */
export class VerifiedPositionReader {
  position: VerifiedPosition | undefined;
  /** The first two parts of a position, whose three parts arrive in separate transactions. */
  private originalZxid: bigint | undefined;
  private destinationZxid: bigint | undefined;

  add(payload: Buffer): void {
    const { clientId: value, cxid, type } = parseTxnHeader(payload);
    if (type !== OpCode.error) return;
    const { originalZxid, destinationZxid } = this;
    if (cxid === VERIFIED_CXIDS.originalZxid) {
      this.originalZxid = value;
      this.destinationZxid = undefined;
    } else if (cxid === VERIFIED_CXIDS.destinationZxid) {
      this.destinationZxid = value;
    } else if (
      cxid === VERIFIED_CXIDS.transactions &&
      originalZxid !== undefined &&
      destinationZxid !== undefined
    ) {
      this.position = { originalZxid, destinationZxid, transactions: Number(value) };
    }
  }
}
