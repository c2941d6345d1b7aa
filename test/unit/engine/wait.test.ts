/** Waits do not depend on the clock. If it jumps, they become neither shorter nor longer. */
import { waitFor } from "../../../core/engine/wait";
import { setOperatorClock } from "../../operator-clock";

const HOUR_MS = 3_600_000;

afterEach(() => jest.useRealTimers());

test("a wait is not cut short when the clock jumps ahead", async () => {
  let looks = 0;
  const observe = async () => {
    setOperatorClock(HOUR_MS * looks++);
    return { done: looks === 4, found: `look ${looks}` };
  };
  expect(await waitFor(observe, { timeoutMs: 60_000, everyMs: 1 })).toEqual({ done: true, found: "look 4" });
});

test("a wait is not extended when the clock jumps back", async () => {
  let looks = 0;
  const observe = async () => {
    setOperatorClock(-HOUR_MS * looks++);
    return { done: false, found: looks > 1 ? "some looks" : "one look" };
  };
  expect(await waitFor(observe, { timeoutMs: 50, everyMs: 1 })).toEqual({ done: false, found: "some looks" });
});
