/** Tests operations that depend on the state of the stack, and the ways out of their refusals, through all resources. */
import "./operator";
import { listErrorCodes } from "./explorer/driver";
import { parseCommand, parseSequence } from "./explorer/sequence";
import { createSimulator, type Simulation } from "./explorer/simulation";

const MIGRATED = "default; up active=target";
const simulate = createSimulator({ property: "true preview" });

async function expectRefusal(stack: Simulation, command: string, code: string): Promise<string> {
  const { preview } = await stack.perform(parseCommand(command));
  expect(listErrorCodes(preview!.error)).toEqual([code]);
  return preview!.error;
}

async function expectSuccess(stack: Simulation, ...commands: string[]): Promise<void> {
  for (const command of commands) {
    const { preview, outcome = preview } = await stack.perform(parseCommand(command));
    expect({ command, ...outcome }).toMatchObject({ command, end: "succeeded", error: "" });
    expect([stack.driver.ledger.violation, stack.driver.ledger.isWritable]).toEqual([undefined, true]);
  }
}

test.each([
  ["default; up; standby", "up heap=2g", "up active=target"],
  [`${MIGRATED}; standby; power-off zk-new1`, "up readdress=zk-new1:zk-new4", "up active=source"],
])("a standby must be discarded before a change: %s", async (opening, change, move) => {
  const stack = await simulate(parseSequence(opening));
  await expectRefusal(stack, change, "change-during-standby");
  await expectSuccess(stack, "discard-standby", change, move);
});

test("a finalization that was killed after its first marker has closed the rollback", async () => {
  const stack = await simulate(
    parseSequence(`${MIGRATED}; up finalized=true @ intent mark zk-new3#2 @ kill`),
  );
  expect([stack.visits.at(-1)?.end, stack.state]).toEqual(["killed", "finalized"]);
  await expectRefusal(stack, "up finalized=false active=source", "rollback-after-finalize");
  await expectSuccess(stack, "up");
});
