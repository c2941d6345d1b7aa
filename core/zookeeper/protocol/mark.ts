/**
 * Records the relay's position in the destination's own transaction log, so that the relay needs no other state.
 *
 * The sender chooses a request's cxid, and the server logs it. The relay sets the cxid to a *mark*: the low bits of the
 * epoch and counter of the original zxid. A mark identifies the zxid only relative to a known earlier zxid, so the
 * relay periodically sends a *milestone*, a request whose session id is a full zxid. The milestone fails because no
 * such session exists, so it changes nothing, but is logged like every failed request.
 */
import { randomInt } from "node:crypto";
import { OpCode } from "./files/txn-types";
import { counterOf, epochOf } from "./files/zxid-order";

const COUNTER_BITS = 24n;
const COUNTER = (1n << COUNTER_BITS) - 1n;
const EPOCH = 0x7fn;

/**
 * Encodes a zxid as the cxid of a relayed transaction. The result is negative, because clients count up from 1 and a
 * leader's own transactions have cxid 0.
 */
export function markOf(zxid: bigint): number {
  return Number(((epochOf(zxid) & EPOCH) << COUNTER_BITS) | (counterOf(zxid) & COUNTER)) - 2 ** 31;
}

/** Returns the first zxid at or after `after` that has this mark. */
export function zxidOf(mark: number, after: bigint): bigint {
  const bits = BigInt(mark + 2 ** 31);
  const epochs = ((bits >> COUNTER_BITS) - epochOf(after)) & EPOCH;
  const counter = bits & COUNTER;
  if (epochs > 0n) return ((epochOf(after) + epochs) << 32n) | counter;
  return after + ((counter - counterOf(after)) & COUNTER);
}

/** Whether the relay sent this transaction, which its negative cxid shows. */
export function isRelayed({ cxid }: Header): boolean {
  return cxid < 0;
}

/**
 * The relay's own session. It stands in for session 0, in which a leader deletes containers and which accepts no
 * requests. No server assigns this id, and it cannot be mistaken for a milestone's zxid.
 */
export const OWN_SESSION = 0x7fff_ffff_0000_0000n;

/**
 * Whether a writer other than the relay changed the tree or ended a session. A new session owns nothing yet and is
 * ignored.
 */
export function isForeign(header: Header): boolean {
  if (header.clientId === OWN_SESSION) return false;
  return !isRelayed(header) && header.type !== OpCode.error && header.type !== OpCode.createSession;
}

/** A cxid that no real session reaches. */
const MILESTONE = 2 ** 31 - 1;

/** The cxid with which the cutover restores a session's timeout. From then on, that session may expire. */
export const RESTORED_AT_CUTOVER = MILESTONE - 2;

/** A request that must fail, because its session does not exist. */
export interface Failing {
  readonly session: bigint;
  readonly cxid: number;
}

/** Creates the request which records that everything up to `zxid` has been relayed. */
export function milestoneAt(zxid: bigint): Failing {
  return { session: zxid, cxid: MILESTONE };
}

/**
 * Creates a request whose result is committed after every request sent before it. Its random session id makes each
 * barrier unique, even across senders.
 */
export function barrier(): Failing {
  return { session: BigInt(randomInt(2 ** 47)), cxid: MILESTONE - 1 };
}

export function isSame(header: Header, { session, cxid }: Failing): boolean {
  return header.clientId === session && header.cxid === cxid;
}

/** The header of a transaction in the destination's log. */
export interface Header {
  readonly clientId: bigint;
  readonly cxid: number;
  readonly type: number;
}

export function headerOf(payload: Buffer): Header {
  return {
    clientId: payload.readBigInt64BE(0),
    cxid: payload.readInt32BE(8),
    type: payload.readInt32BE(28),
  };
}

function isMilestone({ cxid, type }: Header): boolean {
  return cxid === MILESTONE && type === OpCode.error;
}

/** Derives the relay's position from the destination's log. Add transactions in order, starting anywhere in the log. */
export class Trail {
  /** The last transaction of `from` that the destination holds. Undefined until a milestone has been read. */
  position: bigint | undefined;
  /** Transactions that did not come from the relay. */
  readonly foreign: Buffer[] = [];
  /** Sessions whose own timeouts an interrupted cutover has restored, so that their expiry is not a foreign write. */
  private readonly mayExpire = new Set<bigint>();

  add(payload: Buffer): void {
    const header = headerOf(payload);
    if (isMilestone(header)) {
      if (this.position === undefined || header.clientId > this.position) this.position = header.clientId;
    } else if (header.type === OpCode.createSession && header.cxid === RESTORED_AT_CUTOVER) {
      this.mayExpire.add(header.clientId);
    } else if (isForeign(header)) {
      if (header.type !== OpCode.closeSession || !this.mayExpire.has(header.clientId))
        this.foreign.push(payload);
    } else if (this.position !== undefined && isRelayed(header) && header.type !== OpCode.error) {
      this.position = zxidOf(header.cxid, this.position);
    }
  }
}
