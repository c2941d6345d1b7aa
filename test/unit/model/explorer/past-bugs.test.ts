import "../operator";
import { PAST_BUGS } from "./past-bugs";
import { formatSequence, parseSequence } from "./sequence";
import { createSimulator } from "./simulation";

const simulate = createSimulator();

test.each(Object.entries(PAST_BUGS))("%s", async (_bug, text) => {
  const simulation = await simulate(parseSequence(text));
  expect(simulation.failures).toEqual([]);
  // An interruption whose point no longer exists would be missing here.
  expect(formatSequence(simulation)).toBe(text);
});
