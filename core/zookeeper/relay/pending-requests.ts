/**
 * The relayed requests that were sent to the destination's leader and are not committed yet. `commit-checker.ts` matches each
 * commit with its request here, and `join-handshake.ts` sends all of them again after a lost connection.
 */
import type { Txn } from "../protocol/files/txn";
import { encodeZxidAsCxid, type TxnHeader } from "../protocol/mark";

export interface PendingRequest {
  /** The old ensemble's transaction, which the request must reproduce. */
  readonly txn: Txn;
  readonly packet: Buffer;
}

/** The limit on requests in flight. It suffices for 10 000 requests a second over a link with 100 ms of latency. */
export const MAX_PENDING_REQUESTS = 2_000;
const MAX_PENDING_BYTES = 16 * 1024 * 1024;

export class PendingRequests {
  private readonly requests = new Map<string, PendingRequest>();
  private bytes = 0;

  get isEmpty(): boolean {
    return this.requests.size === 0;
  }

  get isFull(): boolean {
    return this.requests.size >= MAX_PENDING_REQUESTS || this.bytes >= MAX_PENDING_BYTES;
  }

  /** Lists the requests in the order in which they were sent. */
  list(): PendingRequest[] {
    return [...this.requests.values()];
  }

  add(request: PendingRequest): void {
    this.requests.set(toOriginalKey(request.txn), request);
    this.bytes += request.packet.length;
  }

  /** Finds the request that has led to a transaction of the destination. */
  find(header: TxnHeader): PendingRequest | undefined {
    return this.requests.get(toKey(header));
  }

  /** Removes the request that has led to a transaction of the destination. */
  remove(header: TxnHeader): void {
    const key = toKey(header);
    this.bytes -= this.requests.get(key)?.packet.length ?? 0;
    this.requests.delete(key);
  }
}

/**
 * Identifies a request by its session and cxid. The cxid alone is not unique: all requests that end sessions at the
 * cutover share one.
 */
function toKey({ clientId, cxid }: Pick<TxnHeader, "clientId" | "cxid">): string {
  return `${clientId}:${cxid}`;
}

/** The key of the request that replays an original transaction. The relay puts the original's zxid into the cxid. */
function toOriginalKey({ clientId, zxid }: Txn): string {
  return toKey({ clientId, cxid: encodeZxidAsCxid(zxid) });
}
