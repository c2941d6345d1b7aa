/**
 * Records the relay's position in the destination's own transaction log, so that the relay needs no other state.
 *
 * The sender chooses a request's cxid, and the server logs it. The relay sets the cxid to a *mark*: the low bits of the
 * epoch and counter of the original zxid. A mark identifies the zxid only relative to a known earlier zxid, so the
 * relay periodically sends a *milestone*, a request whose session id is a full zxid. The milestone fails because no
 * such session exists, so it changes nothing, but is logged like every failed request. The comparison of the logs
 * (`relay/log-comparison.ts`) records its own position in the same way.
 */
import { randomInt } from "node:crypto";
import { Code } from "./client/errors";
import { findTxnErrorCode, parseTxn, type Txn } from "./files/txn";
import { OpCode } from "./files/txn-types";
import { getEpoch, getZxidCounter } from "./files/zxid-order";

const COUNTER_BITS = 24n;
const COUNTER_MASK = (1n << COUNTER_BITS) - 1n;
const EPOCH_MASK = 0x7fn;

/**
 * Encodes a zxid as the cxid of a relayed transaction. The result is negative, because clients count up from 1 and a
 * leader's own transactions have cxid 0.
 */
export function encodeZxidAsCxid(zxid: bigint): number {
  return (
    Number(((getEpoch(zxid) & EPOCH_MASK) << COUNTER_BITS) | (getZxidCounter(zxid) & COUNTER_MASK)) - 2 ** 31
  );
}

/** Returns the first zxid at or after `after` that has this mark. */
export function decodeZxidFromCxid(mark: number, after: bigint): bigint {
  const bits = BigInt(mark + 2 ** 31);
  const epochs = ((bits >> COUNTER_BITS) - getEpoch(after)) & EPOCH_MASK;
  const counter = bits & COUNTER_MASK;
  if (epochs > 0n) return ((getEpoch(after) + epochs) << 32n) | counter;
  return after + ((counter - getZxidCounter(after)) & COUNTER_MASK);
}

/** Whether the relay sent this transaction, which its negative cxid shows. */
export function isRelayed({ cxid }: TxnHeader): boolean {
  return cxid < 0;
}

/**
 * The relay's own session. It stands in for session 0, in which a leader deletes containers and which accepts no
 * requests. No server assigns this id, and it cannot be mistaken for a milestone's zxid.
 */
export const RELAY_SESSION_ID = 0x7fff_ffff_0000_0000n;

/**
 * Whether a writer other than the relay changed the tree or ended a session. A new session owns nothing yet and is
 * ignored.
 */
export function isForeignWrite(header: TxnHeader): boolean {
  if (header.clientId === RELAY_SESSION_ID) return false;
  return !isRelayed(header) && header.type !== OpCode.error && header.type !== OpCode.createSession;
}

/** The cxid that marks a milestone request. No real session counts this high. */
const MILESTONE_CXID = 2 ** 31 - 1;

/** The cxid with which the cutover restores a session's timeout. From then on, that session may expire. */
export const RESTORED_AT_CUTOVER_CXID = MILESTONE_CXID - 2;

/** A request that must fail, because its session does not exist. */
export interface FailingRequest {
  readonly session: bigint;
  readonly cxid: number;
}

/** Creates the request which records that everything up to `zxid` has been relayed. */
export function createMilestoneRequest(zxid: bigint): FailingRequest {
  return { session: zxid, cxid: MILESTONE_CXID };
}

/**
 * Creates a request whose result is committed after every request sent before it. Its random session id makes each
 * barrier unique, even across senders.
 */
export function createBarrierRequest(): FailingRequest {
  return { session: BigInt(randomInt(2 ** 47)), cxid: MILESTONE_CXID - 1 };
}

/** A point up to which the logs of both ensembles are known to be equal. */
export interface VerifiedPosition {
  /** The zxid on the ensemble that is replicated. */
  readonly from: bigint;
  /** The zxid on the destination. */
  readonly to: bigint;
  /** The number of transactions between the seed and this point. */
  readonly transactions: number;
}

/** The cxids of the three requests that record a {@link VerifiedPosition}, in the order in which they are sent. */
const VERIFIED_CXIDS = { from: MILESTONE_CXID - 3, to: MILESTONE_CXID - 4, transactions: MILESTONE_CXID - 5 };

export function createVerifiedPositionRequests({
  from,
  to,
  transactions,
}: VerifiedPosition): FailingRequest[] {
  return [
    { session: from, cxid: VERIFIED_CXIDS.from },
    { session: to, cxid: VERIFIED_CXIDS.to },
    { session: BigInt(transactions), cxid: VERIFIED_CXIDS.transactions },
  ];
}

/** Finds the last complete {@link VerifiedPosition} in the destination's log. Add transactions in order. */
export class VerifiedPositionReader {
  position: VerifiedPosition | undefined;
  private from: bigint | undefined;
  private to: bigint | undefined;

  add(payload: Buffer): void {
    const { clientId: value, cxid, type } = parseTxnHeader(payload);
    if (type !== OpCode.error) return;
    const { from, to } = this;
    if (cxid === VERIFIED_CXIDS.from) [this.from, this.to] = [value, undefined];
    else if (cxid === VERIFIED_CXIDS.to) this.to = value;
    else if (cxid === VERIFIED_CXIDS.transactions && from !== undefined && to !== undefined)
      this.position = { from, to, transactions: Number(value) };
  }
}

export function isResultOfRequest(header: TxnHeader, { session, cxid }: FailingRequest): boolean {
  return header.clientId === session && header.cxid === cxid;
}

/** The header of a transaction in the destination's log. */
export interface TxnHeader {
  readonly clientId: bigint;
  readonly cxid: number;
  readonly type: number;
}

export function parseTxnHeader(payload: Buffer): TxnHeader {
  return {
    clientId: payload.readBigInt64BE(0),
    cxid: payload.readInt32BE(8),
    type: payload.readInt32BE(28),
  };
}

function isMilestone({ cxid, type }: TxnHeader): boolean {
  return cxid === MILESTONE_CXID && type === OpCode.error;
}

/**
 * Whether a request from a lost connection may fail with this code. It has been sent again by then, and its session has
 * been taken over or closed.
 */
export function isLateRequestCode(code: number): boolean {
  return code === Code.sessionMoved || code === Code.sessionExpired;
}

/** Derives the relay's position from the destination's log. Add transactions in order, starting anywhere in the log. */
export class CheckpointReader {
  /** The last transaction of `from` that the destination holds. Undefined until a milestone has been read. */
  position: bigint | undefined;
  /** Transactions that did not come from the relay. */
  readonly foreign: Buffer[] = [];
  /** The first relayed request that has failed. The requests behind it were applied, so the position has passed it. */
  failed: Txn | undefined;
  /** Sessions whose own timeouts an interrupted cutover has restored, so that their expiry is not a foreign write. */
  private readonly mayExpire = new Set<bigint>();

  add(payload: Buffer): void {
    const header = parseTxnHeader(payload);
    if (isMilestone(header)) {
      if (this.position === undefined || header.clientId > this.position) this.position = header.clientId;
    } else if (header.type === OpCode.createSession && header.cxid === RESTORED_AT_CUTOVER_CXID) {
      this.mayExpire.add(header.clientId);
    } else if (isForeignWrite(header)) {
      if (header.type !== OpCode.closeSession || !this.mayExpire.has(header.clientId))
        this.foreign.push(payload);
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
