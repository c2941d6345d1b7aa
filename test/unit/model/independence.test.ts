/** What `pulumi destroy` does with an ensemble that a finalized migration has left. */
import "./operator";
import { EARLY_MARK_FILE } from "../../../core/journal/finalized-marks";
import { FROM_MIGRATION_PROPERTY, type Properties } from "../../../providers/lifecycle/lifecycle";
import type { Resource } from "../../fake-engine";
import { FINALIZED_MARK_FILE, getMembers } from "./cluster";
import { applyEdits, createConfiguration } from "./explorer/configuration";
import { buildProgram } from "./explorer/program";
import { parseCommand, parseSequence } from "./explorer/sequence";
import { createSimulator, type Simulation } from "./explorer/simulation";

const FINALIZED = "default; up active=target; up finalized=true";
const INDEPENDENT = `${FINALIZED}; up source=false`;
const simulate = createSimulator();

/** Returns what the ensemble's resource has printed. */
async function run(stack: Simulation, command: string): Promise<string> {
  const { preview, outcome } = await stack.perform(parseCommand(command));
  expect([command, (outcome ?? preview)?.error]).toEqual([command, ""]);
  return `${preview?.output["ensemble"] ?? ""}${outcome?.output["ensemble"] ?? ""}`;
}

function countRunning({ driver }: Simulation): number {
  return getMembers(driver.cluster, "target").filter(({ process }) => process).length;
}

function editEnsembleOutputs({ driver }: Simulation, outputs: Properties): void {
  const resources = driver.stack.resources.map((resource) =>
    resource.name === "ensemble" ? { ...resource, outs: { ...resource.outs, ...outputs } } : resource,
  );
  driver.stack = { ...driver.stack, resources };
}

test.each([FINALIZED, `${INDEPENDENT}; up source=true`])("after %s, it keeps running", async (sequence) => {
  const stack = await simulate(parseSequence(sequence));
  expect(await run(stack, "destroy")).toContain("the ensemble keeps running");
  expect(countRunning(stack)).toBe(3);
});

test("it keeps running if the program has not told it of its migration", async () => {
  const stack = await simulate(parseSequence(FINALIZED));
  editEnsembleOutputs(stack, { isIndependent: true });
  await run(stack, "destroy");
  expect(countRunning(stack)).toBe(3);
});

test("the same stack without a source announces that, changes it, and uninstalls it", async () => {
  const stack = await simulate(parseSequence(FINALIZED));
  expect(await run(stack, "up source=false")).toContain("pulumi destroy stops and uninstalls it");
  const change = await run(stack, "up heap=700m");
  expect(change).toContain("change the servers");
  expect(change).not.toMatch(/install the servers|uninstalls/);
  await run(stack, "destroy");
  expect(countRunning(stack)).toBe(0);
});

test("a new stack adopts it after the migration's destroy, changes it, and uninstalls it", async () => {
  const stack = await simulate(parseSequence(`${FINALIZED}; destroy`));
  // The simulated operator sets the `takeOverFrom` that the first preview prints.
  for (const command of ["up source=false", "up heap=700m"]) await run(stack, command);
  expect([countRunning(stack), stack.driver.ledger.isWritable]).toEqual([3, true]);
  await run(stack, "destroy");
  expect(countRunning(stack)).toBe(0);
});

test("a stack of 0.9.0 without a source leaves it running until its next update", async () => {
  const stack = await simulate(parseSequence(INDEPENDENT));
  editEnsembleOutputs(stack, { isIndependent: undefined });
  const updated = stack.copy();
  await run(stack, "destroy");
  expect(await run(updated, "up")).toContain("pulumi destroy stops and uninstalls it");
  await run(updated, "destroy");
  expect([countRunning(stack), countRunning(updated)]).toEqual([3, 0]);
});

test.each([FINALIZED_MARK_FILE, EARLY_MARK_FILE])(
  "the next ensemble on its hosts inherits neither %s nor the migration's journal",
  async (markFile) => {
    const stack = await simulate(parseSequence(INDEPENDENT));
    const members = getMembers(stack.driver.cluster, "target").filter(({ process }) => process);
    const disks = members.map(({ disk }) => disk);
    if (markFile === EARLY_MARK_FILE) for (const disk of disks) disk.move(FINALIZED_MARK_FILE, markFile);
    const listRecords = () => disks.map((disk) => disk.listByAge(/\/finalized|migration-\w+\/journal/));
    const journal = listRecords()[0]!.find((path) => path.endsWith("journal.jsonl"));
    await run(stack, "destroy");
    expect(listRecords()).toEqual(disks.map(() => [`${journal}.uninstalled`]));
    await run(stack, "up");
    expect(stack.driver.ledger.isWritable).toBe(true);
  },
);

describe("in a program of the user's own", () => {
  /** As if the program passed the target as plain arguments, so that the ensemble's resource is told of no migration. */
  function buildUnlinkedProgram({ driver }: Simulation, ...edits: string[]): Resource[] {
    const configuration = applyEdits(createConfiguration(3, false), edits);
    return buildProgram(driver.cluster, driver.topology, configuration).map((resource) => {
      const {
        activeSide: _side,
        standsAlone: _alone,
        [FROM_MIGRATION_PROPERTY]: supplied,
        ...inputs
      } = resource.inputs;
      const { inheritFrom } = (supplied ?? {}) as Properties;
      return { ...resource, inputs: inheritFrom ? { ...inputs, inheritFrom } : inputs };
    });
  }

  async function runProgram({ driver }: Simulation, program: readonly Resource[]): Promise<void> {
    const { error } = await driver["runProcess"]((engine) => engine.up(program));
    expect(error).toBe("");
  }

  /** Leaves the state of a `destroy` that was stopped after it had deleted the migration. */
  async function deleteOnlyMigration(stack: Simulation): Promise<void> {
    const { driver } = stack;
    const ensemble = driver.stack.resources.filter(({ name }) => name === "ensemble");
    driver.stack = {
      ...driver.stack,
      resources: driver.stack.resources.filter(({ name }) => name !== "ensemble"),
    };
    await runProgram(stack, []);
    driver.stack = { ...driver.stack, resources: ensemble };
  }

  async function finalizeUnlinked(): Promise<Simulation> {
    const stack = await simulate(parseSequence("default"));
    await runProgram(stack, buildUnlinkedProgram(stack, "active=target"));
    await runProgram(stack, buildUnlinkedProgram(stack, "active=target", "finalized=true"));
    return stack;
  }

  test("it outlives a destroy that is resumed after the migration's deletion, also after a later change", async () => {
    const stack = await finalizeUnlinked();
    await runProgram(stack, buildUnlinkedProgram(stack, "active=target", "finalized=true", "heap=700m"));
    await deleteOnlyMigration(stack);
    await runProgram(stack, []);
    expect(countRunning(stack)).toBe(3);
  });

  test("the journal spares it if no host has the ensemble's mark, as after a migration to its hosts alone", async () => {
    const stack = await finalizeUnlinked();
    for (const { disk } of getMembers(stack.driver.cluster, "target")) disk.remove(FINALIZED_MARK_FILE);
    await deleteOnlyMigration(stack);
    await runProgram(stack, []);
    expect(countRunning(stack)).toBe(3);
  });

  /** Runs the program with the `takeOverFrom` that its first run prints for the ensemble. */
  async function takeOver(stack: Simulation, [ensemble, ...others]: readonly Resource[]): Promise<void> {
    const { error } = await stack.driver["runProcess"]((engine) => engine.up([ensemble!]));
    const takeOverFrom = /takeOverFrom: (\S+@\w+)/.exec(error)?.[1];
    await runProgram(stack, [{ ...ensemble!, inputs: { ...ensemble!.inputs, takeOverFrom } }, ...others]);
  }

  test("it outlives a resumed destroy after its program has lost its state and adopted everything", async () => {
    const stack = await finalizeUnlinked();
    stack.driver.stack = { ...stack.driver.stack, resources: [] };
    await takeOver(stack, buildUnlinkedProgram(stack, "active=target", "finalized=true"));
    await deleteOnlyMigration(stack);
    await runProgram(stack, []);
    expect(countRunning(stack)).toBe(3);
  });

  test("after destroy, a stack without a source adopts it, and uninstalls it", async () => {
    const stack = await finalizeUnlinked();
    await runProgram(stack, []);
    const [ensemble] = buildUnlinkedProgram(stack, "source=false");
    await takeOver(stack, [{ ...ensemble!, inputs: { ...ensemble!.inputs, standsAlone: true } }]);
    await runProgram(stack, []);
    expect(countRunning(stack)).toBe(0);
  });

  test("dropping a linked migration after finalizing lets destroy uninstall it", async () => {
    const stack = await simulate(parseSequence(FINALIZED));
    await runProgram(stack, buildUnlinkedProgram(stack, "source=false"));
    await runProgram(stack, []);
    expect(countRunning(stack)).toBe(0);
  });

  test.each(["default; up active=source", "default; up active=source; up source=false"])(
    "after %s, a later migration with plain arguments still spares it",
    async (sequence) => {
      const stack = await simulate(parseSequence(sequence));
      await runProgram(stack, buildUnlinkedProgram(stack, "active=target"));
      await runProgram(stack, buildUnlinkedProgram(stack, "active=target", "finalized=true"));
      await deleteOnlyMigration(stack);
      await runProgram(stack, []);
      expect(countRunning(stack)).toBe(3);
    },
  );
});
