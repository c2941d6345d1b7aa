/**
 * Remembers the _silent_ hosts, to which connecting has failed because they are unreachable. Each attempt takes seconds, and a
 * preview opens the same host many times, so a silent host is not dialled again for a while. `observation.ts` decides which
 * code shares this memory.
 */
import { MigrationError } from "./errors";

const REDIAL_AFTER_MS = 30_000;

export class SilentHosts {
  private readonly failedDials = new Map<string, { readonly error: Error; readonly at: number }>();

  /**
   * Dials a host, or throws the error with which the same dial has recently failed.
   * @param key identifies the host and the login
   */
  async dial<T>(key: string, dial: () => Promise<T>): Promise<T> {
    const failedDial = this.failedDials.get(key);
    if (failedDial && performance.now() - failedDial.at < REDIAL_AFTER_MS) throw failedDial.error;
    try {
      return await dial();
    } catch (error) {
      const isUnreachable = error instanceof MigrationError && error.failureCause === "unreachable";
      if (isUnreachable) this.failedDials.set(key, { error, at: performance.now() });
      throw error;
    }
  }

  clear(): void {
    this.failedDials.clear();
  }
}
