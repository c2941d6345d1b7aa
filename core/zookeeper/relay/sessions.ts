/**
 * Tracks the destination's open sessions, and which sessions must end at the cutover.
 *
 * A Kafka broker's epoch is the czxid of its /brokers/ids/N (`KafkaZkClient.registerBroker`, KIP-380). If a broker
 * registers during replication, the znode gets a different czxid on the destination, and the controller would reject
 * all the broker's requests as stale. The broker's session is therefore ended at the cutover, so that the broker
 * registers again.
 *
 * The relay keeps no state and may run for weeks, so it marks such a session on the destination with a special timeout.
 */
import { changesOf, type Txn } from "../protocol/files/txn";
import { OpCode } from "../protocol/files/txn-types";
import { decodeOwnTimeout, extendTimeout, SESSION_MS } from "../protocol/timeouts";
import { WHERE } from "../protocol/transaction";

/**
 * The timeout that marks a session to be ended at the cutover. It encodes a client timeout of 0, which no client has.
 */
export const DOOMED_MS = extendTimeout(0, SESSION_MS);

export class Sessions {
  /** The open sessions, with their stored timeouts in milliseconds. */
  readonly open = new Map<bigint, number>();
  readonly doomed = new Set<bigint>();

  add(id: bigint, timeoutMs: number): void {
    this.open.set(id, timeoutMs);
    if (timeoutMs === DOOMED_MS) this.doomed.add(id);
  }

  /** The client's own timeout in milliseconds. Undefined unless the session is open and its stored timeout is extended. */
  findTimeoutToRestore(id: bigint): number | undefined {
    const storedMs = this.open.get(id);
    return storedMs === undefined || this.doomed.has(id) ? undefined : decodeOwnTimeout(storedMs);
  }

  /** Updates the table with a transaction that the destination has committed. */
  update({ type, clientId, body }: Txn): void {
    if (type === OpCode.createSession) this.add(clientId, body.readInt32BE());
    if (type === OpCode.closeSession) for (const ids of [this.open, this.doomed]) ids.delete(clientId);
  }
}

const BROKERS = Buffer.from("/brokers/ids/");

export function registersBroker(txn: Txn): boolean {
  if (!txn.body.includes(BROKERS)) return false;
  return changesOf(WHERE, txn).some(
    (change) =>
      change.kind === "create" &&
      change.ephemeralOwner === txn.clientId &&
      /\/brokers\/ids\/\d+$/.test(change.path),
  );
}
