/**
 * How the new ensemble's own log shows how far the relay got.
 *
 * We can choose a request's cxid, and it is written to the log. It has room for half a zxid: the lower bits of epoch
 * and counter. This is enough for anyone who knows an earlier transaction. So from time to time, a milestone gives a
 * whole zxid. It is a request that must fail, in a session that has the zxid as its id. It changes nothing, and is
 * logged like every failure.
 */
import { randomInt } from "node:crypto";
import { OpCode } from "./files/txn-types";
import { counterOf, epochOf } from "./files/zxid-order";

const COUNTER_BITS = 24n;
const COUNTER = (1n << COUNTER_BITS) - 1n;
const EPOCH = 0x7fn;

/**
 * The cxid of a relayed transaction. It is negative, because clients count up from 1, and a leader's own transactions
 * have 0.
 */
export function markOf(zxid: bigint): number {
  return Number(((epochOf(zxid) & EPOCH) << COUNTER_BITS) | (counterOf(zxid) & COUNTER)) - 2 ** 31;
}

/** The first zxid from `after` on that has this mark. It may be `after` itself. */
export function zxidOf(mark: number, after: bigint): bigint {
  const bits = BigInt(mark + 2 ** 31);
  const epochs = ((bits >> COUNTER_BITS) - epochOf(after)) & EPOCH;
  const counter = bits & COUNTER;
  if (epochs > 0n) return ((epochOf(after) + epochs) << 32n) | counter;
  return after + ((counter - counterOf(after)) & COUNTER);
}

/** Whether a transaction was relayed. Its cxid shows this. */
export function isRelayed({ cxid }: Header): boolean {
  return cxid < 0;
}

/**
 * The relay's session. A leader deletes containers in session 0, in which nobody else can make a request. No server gives
 * out this id, and it is no zxid.
 */
export const OWN_SESSION = 0x7fff_ffff_0000_0000n;

/**
 * Whether somebody else changed the tree or ended a session. A new session does not count, because it has nothing yet.
 */
export function isForeign(header: Header): boolean {
  if (header.clientId === OWN_SESSION) return false;
  return !isRelayed(header) && header.type !== OpCode.error && header.type !== OpCode.createSession;
}

/** More requests than any session has sent. */
const MILESTONE = 2 ** 31 - 1;

/** The cxid with which the cutover restores a session's timeout. From then on, that session may expire. */
export const RESTORED_AT_CUTOVER = MILESTONE - 2;

/** A request that must fail, because its session does not exist. */
export interface Failing {
  readonly session: bigint;
  readonly cxid: number;
}

/** Says that everything up to `zxid` has been relayed. */
export function milestoneAt(zxid: bigint): Failing {
  return { session: zxid, cxid: MILESTONE };
}

/**
 * A request that comes back after everything that was sent before it. No two barriers are the same, even from different
 * senders.
 */
export function barrier(): Failing {
  return { session: BigInt(randomInt(2 ** 47)), cxid: MILESTONE - 1 };
}

/** Whether a transaction is the result of that request. */
export function isSame(header: Header, { session, cxid }: Failing): boolean {
  return header.clientId === session && header.cxid === cxid;
}

/** Header of a transaction in the new ensemble's log. */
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

/**
 * How far the relay got, according to the new ensemble's log. Read the log from front to back. You can start anywhere
 * in it.
 */
export class Trail {
  /** The old ensemble's last transaction that the new one has. Undefined until there is a milestone. */
  position: bigint | undefined;
  /** Transactions that did not come from the relay. */
  readonly foreign: Buffer[] = [];
  /** An interrupted cutover has left these sessions with their own timeouts, after the last relayed transaction. */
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
