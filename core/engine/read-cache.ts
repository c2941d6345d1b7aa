/**
 * Holds what has been read from the hosts, so that several checks can use one SSH request. `observation.ts` decides when a cache
 * is in use. A result is read again if the read has failed, if it is older than {@link MAX_READ_AGE_MS}, or if any host may have
 * changed since the read began.
 */

/**
 * Results expire because people and other programs may change a host too, and a cache can be in use for long, for example
 * while a preview scans a large snapshot.
 */
export const MAX_READ_AGE_MS = 30_000;

/** One entry of the cache: a read that has finished, or is still running. */
interface Reading {
  readonly value: Promise<unknown>;
  /** The connection on which the read was started. */
  readonly connection: object;
  readonly startedAt: number;
  readonly changeCountAtStart: number;
  hasFinished: boolean;
}

export class ReadCache {
  /** Counts the possible changes to any host, for all caches in this process. */
  private static changeCount = 0;
  private readonly readings = new Map<string, Reading>();

  /** Outdates the content of every cache, because a host may have changed. */
  static outdateAll(): void {
    ReadCache.changeCount++;
  }

  /**
   * Returns the cached result for `key`, or else calls `read` and caches its result.
   * @param connection identifies the caller's connection to the host
   */
  read<T>(key: string, connection: object, read: () => Promise<T>): Promise<T> {
    const cached = this.readings.get(key);
    if (cached && this.isUsable(cached, connection)) return cached.value as Promise<T>;

    // `read` starts one microtask later, so that its entry is already in the cache by then. If `read` itself calls
    // `discardReadsDuring`, its entry would otherwise count as added during that call, and be discarded.
    const value = Promise.resolve().then(read);
    this.add(key, connection, value);
    return value;
  }

  /** Runs `work`, and afterwards discards the entries that anybody has added in the meantime. */
  async discardReadsDuring<T>(work: () => Promise<T>): Promise<T> {
    const earlierReadings = new Set(this.readings.values());
    try {
      return await work();
    } finally {
      for (const [key, reading] of this.readings) {
        if (!earlierReadings.has(reading)) this.readings.delete(key);
      }
    }
  }

  private isUsable(reading: Reading, connection: object): boolean {
    // A caller does not wait for a read on another connection, which may have other time limits.
    if (!reading.hasFinished && reading.connection !== connection) return false;
    if (reading.changeCountAtStart !== ReadCache.changeCount) return false;
    return performance.now() - reading.startedAt < MAX_READ_AGE_MS;
  }

  private add(key: string, connection: object, value: Promise<unknown>): void {
    const reading: Reading = {
      value,
      connection,
      startedAt: performance.now(),
      changeCountAtStart: ReadCache.changeCount,
      hasFinished: false,
    };
    this.readings.set(key, reading);
    const markFinished = () => {
      reading.hasFinished = true;
    };
    const forgetFailure = () => {
      // A newer reading may have replaced this one.
      if (this.readings.get(key) === reading) this.readings.delete(key);
    };
    value.then(markFinished, forgetFailure);
  }
}
