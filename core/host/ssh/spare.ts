/**
 * Keeps connections open for the next operation. `pulumi up` checks, compares and updates each resource one after the
 * other, partly while writes are paused. Without this, each of these operations would log in to every host again.
 *
 * Connections stay in the pool for only a few seconds, because an operation that gets a dead connection notices that
 * only after a timeout.
 */
import type { Link } from "./link";

const SPARE_MS = 5_000;

interface Spare {
  readonly link: Link;
  readonly timer: NodeJS.Timeout;
}

/** Keyed by host and login. */
const spares = new Map<string, Spare>();

/** Keeps the connection for the next operation. The caller must not use it any more. */
export async function leave(key: string, link: Link): Promise<void> {
  if (spares.has(key) || !link.isIdle()) return link.close();
  const timer = setTimeout(() => void take(key)?.close(), SPARE_MS);
  spares.set(key, { link, timer });
}

/** Removes a live connection from the pool, if the pool has one for this key. */
export function take(key: string): Link | undefined {
  const spare = spares.get(key);
  if (!spare) return undefined;
  clearTimeout(spare.timer);
  spares.delete(key);
  return spare.link.lost.aborted ? undefined : spare.link;
}

/** Closes all pooled connections, which would otherwise keep the process alive. */
export async function closeSpares(): Promise<void> {
  await Promise.all([...spares.keys()].flatMap((key) => take(key)?.close() ?? []));
}
