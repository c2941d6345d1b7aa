/** The JVM flag that gives a replicating server a long interval for expiry. `server/expiry.ts` explains why. */

/** The odd millisecond tells our flag from one that the server's owners have set. Tests shorten the interval. */
export const SUSPENDED_EXPIRY = { intervalMs: 30 * 60_000 + 1 };

export function formatExpiryFlag(): string {
  return `-Dznode.container.checkIntervalMs=${SUSPENDED_EXPIRY.intervalMs}`;
}

/**
 * Returns the owners' part of a server's `_JAVA_OPTIONS`. The flag outlasts a move, and would become permanent if a new
 * ensemble inherited it, or if a discovered start command repeated it.
 */
export function omitExpiryFlag(options: string): string {
  return options.replace(formatExpiryFlag(), "").trimEnd();
}
