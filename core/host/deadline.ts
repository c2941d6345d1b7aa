/**
 * The time by which a call must end. All parts of a call share one deadline (waiting for a channel, opening it, running
 * the command). So the call never takes longer than its caller allows.
 */
export class Deadline {
  private readonly end: number;

  constructor(readonly ms: number) {
    this.end = performance.now() + ms;
  }

  /** Milliseconds left, never below 0. */
  remaining(): number {
    return Math.max(0, this.end - performance.now());
  }

  /**
   * Waits for `work`, or rejects with `createTimeoutError()` at the deadline. Cancelling `work` is up to the caller.
   */
  async race<T>(work: Promise<T>, createTimeoutError: () => Error): Promise<T> {
    let timer: NodeJS.Timeout | undefined;
    const expiry = new Promise<never>((_, reject) => {
      timer = setTimeout(() => reject(createTimeoutError()), this.remaining());
    });
    try {
      return await Promise.race([work, expiry]);
    } finally {
      clearTimeout(timer);
    }
  }
}

/** Milliseconds for messages: `300 ms`, `30 s`. */
export function formatMs(ms: number): string {
  return ms < 1000 ? `${ms} ms` : `${Math.round(ms / 100) / 10} s`;
}
