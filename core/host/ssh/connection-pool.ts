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
  /** Identifies the host and the login. A host has several connections if an operation has opened it again meanwhile. */
  readonly key: string;
  readonly timer: NodeJS.Timeout;
}

const pool = new Map<SshLink, PooledConnection>();

/** Keeps the connection for the next operation. The caller must not use it any more. */
export async function returnToPool(key: string, link: SshLink): Promise<void> {
  if (!link.isIdle()) return link.close();
  pool.set(link, { key, timer: setTimeout(() => void remove(link).close(), POOL_IDLE_TIMEOUT_MS) });
}

/** Removes the latest live connection for this key from the pool, if it has one. */
export function takeFromPool(key: string): SshLink | undefined {
  const [link] = [...pool].findLast(([{ lost }, pooled]) => pooled.key === key && !lost.aborted) ?? [];
  return link && remove(link);
}

/** Closes all pooled connections, which would otherwise keep the process alive. */
export async function closeConnectionPool(): Promise<void> {
  await Promise.all([...pool.keys()].map((link) => remove(link).close()));
}

function remove(link: SshLink): SshLink {
  clearTimeout(pool.get(link)?.timer);
  pool.delete(link);
  return link;
}
