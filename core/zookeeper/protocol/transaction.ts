/**
 * A transaction as the relay compares it, without what depends on the server that wrote it.
 *
 * Two ensembles that do the same work write the same bodies, byte for byte: paths, data, ACLs, versions, and the
 * parent's count of children, from which sequence numbers are made. Their zxids and times differ. So does the digest
 * that 3.6 and later append.
 */
import { inOlderTerms } from "./files/older-txn";
import { decodeTxn, txnOf, type Txn, type TxnPart } from "./files/txn";
import { collectTypes, OpCode, UNKNOWN_TO_34 } from "./files/txn-types";
import { TXN_HEADER_BYTES } from "./files/log-end";
import { OWN_SESSION } from "./mark";
import { extendTimeout, SESSION_MS } from "./timeouts";

/** Where errors say that an unreadable transaction comes from. */
export const WHERE = "the leader's transactions";

/**
 * These are replaced by other types with the same effect. Only 3.7.2 and later know a request for create2 inside a
 * multi, and the other two are not requests of a client.
 */
const NEVER_RELAYED: ReadonlySet<number> = new Set([OpCode.create2, OpCode.deleteContainer, OpCode.reconfig]);

/** @param knowsContainers whether the servers that follow run 3.5 or later */
export function inTermsOf(knowsContainers: boolean, payload: Buffer): Txn {
  const txn = txnOf(inOlderTerms(WHERE, payload, knowsContainers ? NEVER_RELAYED : UNKNOWN_TO_34));
  const body = txn.body.subarray(0, decodeTxn(WHERE, txn).byteLength);
  return {
    ...txn,
    clientId: txn.clientId === 0n ? OWN_SESSION : txn.clientId,
    body: txn.type === OpCode.createSession ? extendTimeoutIn(body) : body,
  };
}

/** Whether it creates a znode that a leader deletes by its own clock: a container, or one with a TTL. */
export function createsExpiring(payload: Buffer): boolean {
  const types = new Set<number>();
  collectTypes(payload.readInt32BE(28), payload.subarray(TXN_HEADER_BYTES), types);
  return types.has(OpCode.createContainer) || types.has(OpCode.createTTL);
}

/** Whether it changes nothing: a request that failed, or a multi with a part that failed. */
export function isFailed(txn: TxnPart): boolean {
  if (txn.type === OpCode.error) return true;
  return txn.type === OpCode.multi && decodeTxn(WHERE, txn).parts.some(({ type }) => type === OpCode.error);
}

function extendTimeoutIn(createSession: Buffer): Buffer {
  const extended = Buffer.alloc(4);
  extended.writeInt32BE(extendTimeout(createSession.readInt32BE(), SESSION_MS));
  return extended;
}
