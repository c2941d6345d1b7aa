/** Tests that a jump of the wall clock neither shortens nor extends the timeout of `waitFor`. */
import { waitFor } from "../../../core/engine/wait";
import { setOperatorClock } from "../../operator-clock";

const HOUR_MS = 3_600_000;

afterEach(() => jest.useRealTimers());

test("a wait is not cut short when the clock jumps ahead", async () => {
  let polls = 0;
  const observe = async () => {
    setOperatorClock(HOUR_MS * polls++);
    return { done: polls === 4, found: `look ${polls}` };
  };
  expect(await waitFor(observe, { timeoutMs: 60_000, everyMs: 1 })).toEqual({ done: true, found: "look 4" });
});

test("a wait is not extended when the clock jumps back", async () => {
  let polls = 0;
  const observe = async () => {
    setOperatorClock(-HOUR_MS * ++polls);
    return { done: false, found: "nothing" };
  };
  expect(await waitFor(observe, { timeoutMs: 50, everyMs: 1 })).toEqual({ done: false, found: "nothing" });
});
