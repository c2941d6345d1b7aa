/**
 * Reads back what earlier relays have recorded in the destination's transaction log, so that a new relay can continue where
 * they ended. `mark.ts` creates these records.
 *
 * A server logs the session id (`clientId`) and the cxid of every request, even of one that fails. The relay uses these two fields
 * as storage:
 * - To record a number, it sends a request with that number as its session id. No such session exists, so the request fails and
 *   changes nothing. A reserved cxid says what the number means. A *milestone* is such a record, whose number is the last zxid of
 *   the old ensemble that has been relayed.
 * - Each relayed transaction carries the low bits of its original zxid as its cxid. These bits are its *mark*.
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
  type TxnHeader,
  type VerifiedPosition,
} from "./mark";

/**
 * Derives the relay's position from the destination's log. Add transactions in order, starting anywhere in the log. The first
 * milestone gives a whole zxid, and the mark of each later transaction advances the position from there.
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
    switch (this.classify(header)) {
      case "milestone":
        return this.addMilestone(header.clientId);
      case "relayed":
        return this.addRelayed(parseTxn(payload), header.cxid);
      case "timeout restored":
        this.mayExpire.add(header.clientId);
        return;
      case "foreign write":
        this.foreign.push(payload);
        return;
      case "irrelevant":
        return;
    }
  }

  private classify(header: TxnHeader): RecordKind {
    const { type, cxid, clientId } = header;
    if (isMilestone(header)) return "milestone";
    if (type === OpCode.createSession && cxid === RESTORED_AT_CUTOVER_CXID) return "timeout restored";
    if (isRelayed(header)) return "relayed";
    const isPermittedExpiry = type === OpCode.closeSession && this.mayExpire.has(clientId);
    return isForeignWrite(header) && !isPermittedExpiry ? "foreign write" : "irrelevant";
  }

  private addMilestone(zxid: bigint): void {
    if (this.position === undefined || zxid > this.position) this.position = zxid;
  }

  private addRelayed(txn: Txn, mark: number): void {
    const errorCode = findTxnErrorCode("the copy's log", txn);
    if (errorCode === undefined) {
      if (this.position !== undefined) this.position = decodeZxidFromCxid(mark, this.position);
      return;
    }
    // After losing its connection, the relay sends its unconfirmed requests again. If a request from the lost connection still
    // arrives, it fails with a particular code. That is harmless, because the repeated request takes its place.
    if (isLateRequestCode(errorCode)) return;
    this.failed ??= txn;
  }
}

type RecordKind = "milestone" | "relayed" | "timeout restored" | "foreign write" | "irrelevant";

/**
 * Finds the last {@link VerifiedPosition} in the destination's log, which is the point up to which the logs of both ensembles
 * were found equal. Its three numbers are recorded by three failing requests, in a fixed order. Add transactions in order.
 */
export class VerifiedPositionReader {
  /** The last position of which all three numbers were read. */
  position: VerifiedPosition | undefined;
  /** The first two numbers of the position that is being read. */
  private originalZxid: bigint | undefined;
  private destinationZxid: bigint | undefined;

  add(payload: Buffer): void {
    const { clientId: recordedNumber, cxid, type } = parseTxnHeader(payload);
    const isFailedRequest = type === OpCode.error;
    if (!isFailedRequest) return;
    if (cxid === VERIFIED_CXIDS.originalZxid) this.beginPosition(recordedNumber);
    else if (cxid === VERIFIED_CXIDS.destinationZxid) this.destinationZxid = recordedNumber;
    else if (cxid === VERIFIED_CXIDS.transactions) this.completePosition(Number(recordedNumber));
  }

  private beginPosition(originalZxid: bigint): void {
    this.originalZxid = originalZxid;
    // If the second number of this position is missing, that of the previous position must not stand in for it.
    this.destinationZxid = undefined;
  }

  private completePosition(transactions: number): void {
    const { originalZxid, destinationZxid } = this;
    // The first numbers are missing if reading has begun in the middle of a position.
    if (originalZxid === undefined || destinationZxid === undefined) return;
    this.position = { originalZxid, destinationZxid, transactions };
  }
}
