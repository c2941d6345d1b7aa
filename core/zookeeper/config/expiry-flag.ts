/**
 * The JVM flag that makes a server check only every 30 minutes for empty containers and expired TTL znodes. A server gets it
 * while a live move replicates data to it, because it must not delete znodes by itself then (`server/expiry.ts`).
 */

/** The odd millisecond tells our flag from one that the server's operators have set. Tests shorten the interval. */
export const SUSPENDED_EXPIRY = { intervalMs: 30 * 60_000 + 1 };

export function formatExpiryFlag(): string {
  return `-Dznode.container.checkIntervalMs=${SUSPENDED_EXPIRY.intervalMs}`;
}

/** The flag of releases 0.4.0 to 0.7.0, whose interval is 25 days. A server that they have started may still run with it. */
export const DISABLED_EXPIRY_FLAG = "-Dznode.container.checkIntervalMs=2147483647";

/**
 * Removes our flag from a server's `_JAVA_OPTIONS`. The flag outlasts a move, and would become permanent if a new
 * ensemble inherited it, or if a discovered start command repeated it.
 */
export function omitExpiryFlag(options: string): string {
  return options.replace(formatExpiryFlag(), "").replace(DISABLED_EXPIRY_FLAG, "").trimEnd();
}
