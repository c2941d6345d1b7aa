/** Tests when `acceptDataLoss` expires. The explorer's durability check permits these losses while that option is set. */
import "../operator";
import { parseCommand, parseSequence } from "./sequence";
import { createSimulator } from "./simulation";

const simulate = createSimulator();

const TARGET = "zk-new1 zk-new2 zk-new3";
const MIGRATE = "strategy=snapshot; up; up active=target acceptDataLoss=true";

test.each([
  [
    "pin-unconfirmed",
    `@ intent verify tree#2 @ power-off ${TARGET}; enable zk-old1 zk-old2; repair ${TARGET}; power-off zk-old1 zk-old2`,
  ],
  [
    "writes-after-pin",
    "@ intent commit#1 @ kill; enable zk-old1 zk-old2 zk-old3; disable zk-old1 zk-old2 zk-old3; power-off zk-new3",
  ],
])("%s needs a consent from after the commit", async (code, faults) => {
  const simulation = await simulate(parseSequence(`${MIGRATE} ${faults}`));
  const run = (command: string) => simulation.perform(parseCommand(command));

  expect((await run("up")).preview?.error).toContain("[consent-spent]");
  expect((await run("up acceptDataLoss=false")).preview?.error).toContain(`[${code}]`);
  expect((await run("up acceptDataLoss=true")).outcome?.end).toBe("succeeded");
});
