/**
 * Keeps connections open for the next operation. `pulumi up` checks, compares and updates each resource one after the
 * other, partly while writes are paused. Without this, each of these operations would log in to every host again.
 *
 * A pooled connection goes on sending its keepalives, and is not handed out once it is lost. So the death of a host is noticed
 * as quickly as on a connection that is in use, however long the connection has been in the pool.
 */
import type { SshLink } from "./link";

/** The default is short, because a pooled connection keeps the process alive. */
const POOL_IDLE_TIMEOUT_MS = { byDefault: 5_000, betweenResources: 120_000 };
let idleTimeoutMs = POOL_IDLE_TIMEOUT_MS.byDefault;

interface PooledConnection {
  /** Identifies the host and the login. A host has several connections if an operation has opened it again meanwhile. */
  readonly key: string;
  readonly timer: NodeJS.Timeout;
}

const pool = new Map<SshLink, PooledConnection>();

/** Keeps the connection for the next operation. The caller must not use it any more. */
export async function returnToPool(key: string, link: SshLink): Promise<void> {
  if (!link.isIdle()) return link.close();
  pool.set(link, { key, timer: setTimeout(() => void remove(link).close(), idleTimeoutMs) });
}

/**
 * Lets connections outlast Pulumi's saving of its state, and the work of a resource that uses other hosts. Only for a process that
 * ends with `process.exit`.
 */
export function keepConnectionsBetweenResources(): void {
  idleTimeoutMs = POOL_IDLE_TIMEOUT_MS.betweenResources;
}

/** Removes the latest live connection for this key from the pool, if it has one. */
export function takeFromPool(key: string): SshLink | undefined {
  const latest = [...pool].findLast(([link, pooled]) => pooled.key === key && !link.lost.aborted);
  if (!latest) return undefined;
  const [link] = latest;
  return remove(link);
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
