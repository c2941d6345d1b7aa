/** Pulumi's state or the servers show a move that no journal has. */
import "./operator";
import { STATE_DIRECTORY } from "../../../core/journal/state-directory";
import { listJournals } from "./cluster";
import { parseCommand, parseSequence } from "./explorer/sequence";
import { createSimulator, type Simulation } from "./explorer/simulation";
import { countServedWrites } from "./explorer/truth";

const MIGRATED = "default; up active=target";
const REFUSED = "[journal-lacks-move]";
const simulate = createSimulator({ property: "no crash" });

/** @returns a function that gives the journals their present content again */
function saveJournals({ driver: { cluster } }: Simulation, { empties = false } = {}): () => void {
  const restorers = cluster.servers.flatMap(({ disk }) =>
    listJournals(disk).map(({ folder }) => {
      const path = `${folder}/journal.jsonl`;
      const content = disk.read(path)!;
      if (empties) disk.write(path, "");
      return () => disk.write(path, content);
    }),
  );
  return () => restorers.forEach((restore) => restore());
}

async function run(stack: Simulation, command: string): Promise<string> {
  if (command === "status") return (await stack.driver.status()).text;
  const { preview, outcome } = await stack.perform(parseCommand(command));
  expect(stack.driver.ledger.violation).toBeUndefined();
  return (outcome ?? preview)?.error ?? "";
}

function listServing({ driver: { cluster } }: Simulation): string[] {
  return (["source", "target"] as const).filter((side) => countServedWrites(cluster, side) !== undefined);
}

const COMMANDS = [
  "destroy",
  "up",
  "up --refresh",
  "up active=source",
  "up finalized=true",
  "standby",
  "recover-writes",
  "status",
];

test.each(COMMANDS)("%s refuses empty journals, even if no server shows the move", async (command) => {
  const stack = await simulate(parseSequence(`${MIGRATED}; break zk-new1 zk-new2 zk-new3`));
  saveJournals(stack, { empties: true });
  expect(await run(stack, command)).toContain(REFUSED);
});

test("destroy leaves the target serving, and rolls back once the journals are restored", async () => {
  const stack = await simulate(parseSequence(MIGRATED));
  const restore = saveJournals(stack, { empties: true });
  expect(await run(stack, "destroy")).toContain(REFUSED);
  expect(listServing(stack)).toEqual(["target"]);
  restore();
  expect([await run(stack, "destroy"), listServing(stack)]).toEqual(["", ["source"]]);
});

test("without the state, a migration is still refused, and a stack without source takes the target over", async () => {
  const stack = await simulate(parseSequence(`${MIGRATED}; lose-state`));
  saveJournals(stack, { empties: true });
  expect(await run(stack, "up active=source")).toContain(REFUSED);
  expect([await run(stack, "up source=false"), listServing(stack)]).toEqual(["", ["target"]]);
});

test("destroy is refused if the whole directory is gone", async () => {
  const stack = await simulate(parseSequence(MIGRATED));
  for (const { disk } of stack.driver.cluster.servers) disk.remove(STATE_DIRECTORY);
  expect(await run(stack, "destroy")).toContain(REFUSED);
});

test.each([
  ["a rollback", `${MIGRATED}; up active=source`],
  ["deferred steps", `${MIGRATED}; power-off zk-new2; up active=source; repair zk-new2`],
  ["an undone move", "default; up; up active=target @ intent tail#1 @ kill; recover-writes"],
])(
  "journals that end with %s are refused after a later migration, even while the target is down",
  async (_, opening) => {
    const stack = await simulate(parseSequence(opening));
    const restore = saveJournals(stack);
    expect(await run(stack, "up active=target")).toBe("");
    restore();
    await run(stack, "break zk-new1 zk-new2");
    for (const command of ["recover-writes", "destroy", "up active=source"])
      expect(await run(stack, command)).toContain(REFUSED);
  },
);

test.each([
  [MIGRATED, "source"],
  [`${MIGRATED}; up active=source`, "target"],
])("journals that end after %s are refused after a move to the %s", async (opening, side) => {
  const stack = await simulate(parseSequence(opening));
  const restore = saveJournals(stack);
  expect(await run(stack, `up active=${side}`)).toBe("");
  restore();
  expect(await run(stack, "destroy")).toContain(REFUSED);
  expect(listServing(stack)).toEqual([side]);
});

function editRecords({ driver: { cluster } }: Simulation, pattern: RegExp, text?: string): void {
  for (const { disk } of cluster.servers)
    for (const path of disk.listByAge(pattern)) {
      if (text === undefined) disk.remove(path);
      else disk.write(path, text);
    }
}

test.each([MIGRATED, `${MIGRATED}; up active=source`, `${MIGRATED}; up finalized=true`])(
  "without any record or state, no command loses a write after %s",
  async (opening) => {
    const stack = await simulate(parseSequence(opening));
    editRecords(stack, new RegExp(`^${STATE_DIRECTORY}/(migration|ensemble|finalized)-`));
    await run(stack, "lose-state");
    for (const command of ["up active=target", "up active=source", "up source=false"]) {
      const copy = stack.copy();
      await run(copy, command);
      expect({ command, isWritable: copy.driver.ledger.isWritable }).toEqual({ command, isWritable: true });
    }
  },
);

test("a rollback names the damaged saved values, and works once they are removed", async () => {
  const stack = await simulate(parseSequence(MIGRATED));
  const savedValues = /\/migration-\w+\/discovered\.json$/;
  editRecords(stack, savedValues, '{"source":');
  expect(await run(stack, "up active=source")).toMatch(/zk-old1:\S+\/discovered\.json.*\[record-damaged\]/s);
  editRecords(stack, savedValues);
  expect([await run(stack, "up active=source"), listServing(stack)]).toEqual(["", ["source"]]);
});

test("a rollback names a consumer's damaged original, and does without it", async () => {
  const stack = await simulate(parseSequence("consumer=true; up; up active=target"));
  const { disk } = stack.driver.cluster.consumer;
  const [original] = disk.listByAge(/\/originals\//);
  disk.write(original!, "\0\0\0");
  const { outcome } = await stack.perform(parseCommand("up active=source"));
  expect(outcome?.error).toBe("");
  expect(JSON.stringify(outcome?.output)).toContain(`${original} is damaged`);
});
