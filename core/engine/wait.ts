/** Waits for a condition on a host: checks it again and again, until it is true or the time is up. */
import { setTimeout as pause } from "node:timers/promises";
import { MigrationError, textOf } from "./errors";
import type { Observation } from "./step";

export interface WaitOptions {
  readonly timeoutMs: number;
  /** @default 100 */
  readonly everyMs?: number;
}

/** Looks until the finding is done or the time is up. Returns the last finding in both cases. */
export async function waitFor<S extends Observation>(
  observe: () => Promise<S>,
  options: WaitOptions,
): Promise<S> {
  const end = performance.now() + options.timeoutMs;
  for (;;) {
    const observation = await observe();
    if (observation.done || performance.now() >= end) return observation;
    await pause(options.everyMs ?? 100);
  }
}

/** For a look that may fail for a while. An `expected` error means "not done yet". Any other error is thrown. */
export async function orNotYet(
  observe: () => Promise<Observation<never>>,
  expected: abstract new (...args: never[]) => Error = MigrationError,
): Promise<Observation<never>> {
  try {
    return await observe();
  } catch (error) {
    if (error instanceof expected) return { done: false, found: textOf(error) };
    throw error;
  }
}
