/**
 * The proxy's connection limits. `Admission.admits` in forwarding-proxy.py enforces them, and this file predicts its decisions. Pure.
 *
 * A server limits the connections of each address, but sees all forwarded clients at the proxy's address. So the proxy applies
 * the limit of the server that it replaces to each client address. It also gives no address more connections than remain free
 * at the destination, because one client could otherwise use them all up if both servers have the same limit.
 */

/** 0 means no limit. */
export interface ConnectionLimits {
  /** The `maxClientCnxns` of the host's own server. */
  readonly perAddress: number;
  /** The `maxClientCnxns` of the destination. */
  readonly total: number;
}

export interface ReachedLimit {
  /**
   * - `address`: the address has `perAddress` connections.
   * - `share`: the address has as many connections as remain free at the destination.
   * - `total`: the destination is full. Every client is refused, and `address` has the most connections.
   */
  readonly kind: "address" | "share" | "total";
  readonly address: string;
}

/** @param clients the client address of each connection through one proxy */
export function findReachedLimits(
  clients: readonly string[],
  { perAddress, total }: ConnectionLimits,
): ReachedLimit[] {
  const counts = new Map<string, number>();
  for (const address of clients) counts.set(address, (counts.get(address) ?? 0) + 1);
  const busiestFirst = [...counts].sort(([, a], [, b]) => b - a);
  const freeConnections = total > 0 ? total - clients.length : Infinity;

  const reached: ReachedLimit[] = [];
  for (const [address, count] of busiestFirst) {
    if (freeConnections <= 0) return [{ kind: "total", address }];
    if (perAddress > 0 && count >= perAddress) reached.push({ kind: "address", address });
    else if (count >= freeConnections) reached.push({ kind: "share", address });
  }
  return reached;
}

/** The content of the file `limits`, which the proxy reads. */
export function formatLimits({ perAddress, total }: ConnectionLimits): string {
  return `${perAddress} ${total}`;
}
