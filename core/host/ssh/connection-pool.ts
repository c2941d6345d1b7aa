/**
 * Keeps connections open for the next operation. `pulumi up` checks, compares and updates each resource one after the
 * other, partly while writes are paused. Without this, each of these operations would log in to every host again.
 *
 * Connections stay in the pool for only a few seconds, because an operation that gets a dead connection notices that
 * only after a timeout.
 */
import type { SshLink } from "./link";

const POOL_IDLE_TIMEOUT_MS = 5_000;

interface PooledConnection {
  readonly link: SshLink;
  readonly timer: NodeJS.Timeout;
}

/** Keyed by host and login. */
const pool = new Map<string, PooledConnection>();

/** Keeps the connection for the next operation. The caller must not use it any more. */
export async function returnToPool(key: string, link: SshLink): Promise<void> {
  if (pool.has(key) || !link.isIdle()) return link.close();
  const timer = setTimeout(() => void takeFromPool(key)?.close(), POOL_IDLE_TIMEOUT_MS);
  pool.set(key, { link, timer });
}

/** Removes a live connection from the pool, if the pool has one for this key. */
export function takeFromPool(key: string): SshLink | undefined {
  const pooled = pool.get(key);
  if (!pooled) return undefined;
  clearTimeout(pooled.timer);
  pool.delete(key);
  return pooled.link.lost.aborted ? undefined : pooled.link;
}

/** Closes all pooled connections, which would otherwise keep the process alive. */
export async function closeConnectionPool(): Promise<void> {
  await Promise.all([...pool.keys()].flatMap((key) => takeFromPool(key)?.close() ?? []));
}
