/** The update of a `pulumi up` reuses its preview's checks, so whatever changes at the prompt must be found under the lock. */
import "./operator";
import { CONSUMER_CONFIG } from "./clients";
import { applyEdits } from "./explorer/configuration";
import { performCommand } from "./explorer/driver";
import { applyEvent } from "./explorer/events";
import { parseSequence } from "./explorer/sequence";
import { Simulation } from "./explorer/simulation";

/** Runs the first command of a stack, and then the preview of a `pulumi up`, which waits at its prompt. */
async function waitAtPrompt(first: string, edit: string) {
  const { topology, commands } = parseSequence(`consumer=true; ${first}`);
  const simulation = new Simulation(topology);
  const { driver } = simulation;
  const { configuration } = await performCommand(driver, commands[0]!, simulation);
  const request = { configuration: applyEdits(configuration, [edit]) };
  expect(await driver.preview(request)).toMatchObject({ end: "succeeded" });
  return { driver, confirm: () => driver.up(request) };
}

test("a migration is refused if a consumer's file has changed, and the next command runs", async () => {
  const { driver, confirm } = await waitAtPrompt("up active=source", "active=target");
  const { disk } = driver.cluster.consumer;
  disk.write(CONSUMER_CONFIG, `${String(disk.read(CONSUMER_CONFIG))}added=yes\n`);
  expect((await confirm()).error).toMatch(/the plan's consumers' files.*\[plan-changed\]/s);
  expect(await driver.readActiveSide()).toBe("source");
  expect((await confirm()).error).toBe("");
});

test("a rollback is refused if a lost host has changed its steps", async () => {
  const { driver, confirm } = await waitAtPrompt("up active=target", "active=source");
  applyEvent(driver.cluster, { name: "power-off", args: ["zk-old3"] });
  expect((await confirm()).error).toMatch(/the plan's steps.*\[plan-changed\]/s);
  expect(await driver.readActiveSide()).toBe("target");
});

test("a change of the ensemble is refused if another server leads, and so restarts last", async () => {
  const { driver, confirm } = await waitAtPrompt("up active=target", "heap=512m");
  const follower = driver.cluster.leaders.target === "zk-new1" ? "zk-new2" : "zk-new1";
  applyEvent(driver.cluster, { name: "lead", args: [follower] });
  expect((await confirm()).error).toContain("[plan-changed]");
});
