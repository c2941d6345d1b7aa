/** The update of a `pulumi up` reuses its preview's checks, so whatever changes at the prompt must be found under the lock. */
import "./operator";
import { CONSUMER_CONFIG } from "./clients";
import { getMembers, isServing, LAYOUTS } from "./cluster";
import { applyEdits } from "./explorer/configuration";
import { performCommand } from "./explorer/driver";
import { applyEvent } from "./explorer/events";
import { parseSequence } from "./explorer/sequence";
import { Simulation } from "./explorer/simulation";
import { writeSnapshot } from "./zookeeper";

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

describe.each([
  { from: "source", to: "target" },
  { from: "target", to: "source" },
] as const)("a move by snapshot to the $to", ({ from, to }) => {
  async function confirmAfterGrowth(megabytes: number) {
    const { driver, confirm } = await waitAtPrompt(`up active=${from} strategy=snapshot`, `active=${to}`);
    const { dataDir } = LAYOUTS[from];
    for (const { disk, process } of getMembers(driver.cluster, from).filter(isServing)) {
      const { tree } = process!;
      // The lease follows the larger of the last two snapshots. Only the newest is loaded, so the older one can be all zeros.
      const older = `${dataDir}/version-2/snapshot.${(tree.zxid - 1n).toString(16)}`;
      disk.write(older, Buffer.alloc(megabytes * 1e6));
      writeSnapshot(disk, dataDir, tree);
    }
    return { error: (await confirm()).error, active: await driver.readActiveSide() };
  }

  test.each([3, 6, 15])("runs although the data has grown to %d MB", async (megabytes) => {
    expect(await confirmAfterGrowth(megabytes)).toEqual({ error: "", active: to });
  });

  test("is refused if the data has grown so much that the pause needs a longer limit", async () => {
    expect(await confirmAfterGrowth(25)).toEqual({
      error: expect.stringContaining("[plan-changed]"),
      active: from,
    });
  });
});

test("a change of the ensemble is refused if another server leads, and so restarts last", async () => {
  const { driver, confirm } = await waitAtPrompt("up active=target", "heap=512m");
  const follower = driver.cluster.leaders.target === "zk-new1" ? "zk-new2" : "zk-new1";
  applyEvent(driver.cluster, { name: "lead", args: [follower] });
  expect((await confirm()).error).toContain("[plan-changed]");
});
