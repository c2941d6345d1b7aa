/** Waits for a condition in the lab. On timeout, the error says why the condition is not met. */
import { setTimeout as sleep } from "node:timers/promises";

const POLL_INTERVAL_MS = 50;

/**
 * Calls `observe` every 50 ms until it returns undefined. Any other result, or an error, says why the condition is not
 * met yet.
 * @param timeoutMs by default 60 s, which is far longer than a healthy lab needs
 */
export async function pollUntil(
  condition: string,
  observe: () => Promise<string | undefined>,
  timeoutMs = 60_000,
): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    const reason = await observe().catch((error: unknown) =>
      error instanceof Error ? error.message : String(error),
    );
    if (reason === undefined) return;
    if (performance.now() > deadline)
      throw new Error(`${condition}: not after ${timeoutMs / 1000} s: ${reason}`);
    await sleep(POLL_INTERVAL_MS);
  }
}
