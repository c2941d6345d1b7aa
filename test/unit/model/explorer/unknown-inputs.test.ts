/** A preview that does not know the target's addresses passes only if `up` has no cutover to make. */
import "../operator";
import { parseSequence } from "./sequence";
import { createSimulator } from "./simulation";

const simulate = createSimulator();

test.each([
  ["default; up --unknown", "succeeded"],
  ["default; up --unknown active=target", "refused"],
  ["default; power-off zk-old2 zk-old3; up --unknown", "refused"],
  ["default; up active=target; up --unknown heap=512m", "succeeded"],
  ["default; up active=target; up --unknown active=source", "refused"],
  ["default; up active=target; up --unknown finalized=true", "refused"],
  ["default; up active=target; lose-state; up --unknown active=source", "refused"],
  [
    "default; up active=target; up active=source @ intent commit#1 @ kill; up --unknown active=target",
    "refused",
  ],
])("%s: %s", async (text, end) => {
  const { failures, visits } = await simulate(parseSequence(text));
  expect(failures).toEqual([]);
  expect(visits.at(-1)?.end).toBe(end);
});
