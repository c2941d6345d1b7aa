/**
 * Skews this process's wall clock (`Date`) without affecting timers or monotonic clocks. `jest.useRealTimers()` resets
 * it.
 */

/** @param offsetMs difference from the real time; the clock keeps running with this offset */
export function setOperatorClock(offsetMs: number): void {
  jest.useFakeTimers({
    now: performance.timeOrigin + performance.now() + offsetMs,
    advanceTimers: true,
    // Leave everything except `Date` real.
    doNotFake: [
      "hrtime",
      "performance",
      "nextTick",
      "queueMicrotask",
      "setTimeout",
      "clearTimeout",
      "setInterval",
      "clearInterval",
      "setImmediate",
      "clearImmediate",
    ],
  });
}
