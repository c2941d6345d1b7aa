/**
 * The sessions of the new ensemble, and those that must not outlive the cutover.
 *
 * A Kafka broker's epoch is the czxid of its /brokers/ids/N (`KafkaZkClient.registerBroker`, KIP-380). If it registers
 * while the new ensemble follows, the znode gets another czxid there, and the controller would take all that the broker
 * says for stale. So its session is ended at the cutover, and the broker registers again.
 *
 * The relay keeps no state, and may run for weeks. So it notes this on the new ensemble, as that session's timeout.
 */
import { changesOf, type Txn } from "../protocol/files/txn";
import { OpCode } from "../protocol/files/txn-types";
import { decodeOwnTimeout, extendTimeout, SESSION_MS } from "../protocol/timeouts";
import { WHERE } from "../protocol/transaction";

/** The timeout of a session that is to be ended, in milliseconds. It encodes an own timeout of 0, which no client has. */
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

  /** Takes note of a transaction that the new ensemble has committed. */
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
