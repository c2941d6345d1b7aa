/**
 * The sessions of the new ensemble, and those that must not outlive the cutover.
 *
 * A Kafka broker's epoch is the czxid of its /brokers/ids/N (`KafkaZkClient.registerBroker`, KIP-380). If it registers
 * while the new ensemble follows, the znode gets another czxid there, and the controller would take all that the broker
 * says for stale. So its session is ended at the cutover, and the broker registers again.
 *
 * The relay keeps no state, and may run for weeks. So it notes this on the new ensemble, as that session's timeout.
 */
import { changesOf, type Txn } from "../files/txn";
import { OpCode } from "../files/txn-types";
import { SESSION_MS, WHERE } from "./transaction";

/** The timeout of a session that is to be ended, in milliseconds. */
export const DOOMED_MS = SESSION_MS + 1;

export class Sessions {
  readonly open = new Set<bigint>();
  readonly doomed = new Set<bigint>();

  add(id: bigint, timeoutMs: number): void {
    this.open.add(id);
    if (timeoutMs === DOOMED_MS) this.doomed.add(id);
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
