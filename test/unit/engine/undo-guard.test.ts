/** Tests guard steps, whose undo decides whether the rest of the run may be undone. */
import { MigrationError } from "../../../core/engine/errors";
import { execute, isPastReturn } from "../../../core/engine/execute";
import { CannotUndo, undoRun } from "../../../core/engine/undo";
import { describeUndo } from "../../../core/engine/plan-text";
import type { Handlers } from "../../../core/engine/step";
import { another, begin, handlers, MemoryStore, planOf, Settings, step } from "./scene";

const plan = planOf(
  [step("a", { lasting: true })],
  [step("guard", { kind: "guard", guardsUndo: true })],
  [step("b")],
);
let runtime: Settings;
let store: MemoryStore;
let verdict: Error | undefined;

const guarded: Handlers<Settings> = {
  ...handlers,
  guard: {
    ...handlers["set"]!,
    async undo() {
      runtime.note("undo", "guard");
      if (verdict) throw verdict;
    },
  },
};
const next = (more = {}) => ({ ...another(runtime, store), handlers: guarded, ...more });
const undo = (more = {}) => undoRun(store.runs[0]!, next(more));

async function run(): Promise<void> {
  await execute({ ...(await begin(plan, runtime, store)), handlers: guarded });
}

beforeEach(() => {
  [runtime, store, verdict] = [new Settings(), new MemoryStore(), undefined];
});

test("a guard is undone first, as the preview shows", async () => {
  await run();
  expect(describeUndo(store.runs[0]!).map((line) => line.split(" ").at(-1))).toEqual(["guard", "b", "a"]);
  await undo();
  expect(runtime.only("undo")).toEqual(["guard", "b", "a"]);
});

test("a guard that detects data loss leaves the run unchanged and past its point of no return", async () => {
  await run();
  const { results } = store.runs[0]!;
  verdict = new MigrationError("fake-failure", "cannot tell");
  await expect(undo()).rejects.toThrow("cannot tell");
  expect(store.runs[0]).toMatchObject({ isUndoing: true, kept: false });

  verdict = new CannotUndo("fake-failure", "written");
  await expect(undo()).rejects.toThrow("written");

  expect(runtime.only("undo")).toEqual(["guard", "guard"]);
  expect(store.runs[0]).toMatchObject({ outcome: "done", isUndoing: false, restarted: false, results });
  expect(isPastReturn(store.runs[0]!)).toBe(true);
});

test("a guard that objects after another guard has passed leaves both guards unchanged", async () => {
  const twoGuards = planOf(
    [step("first guard", { guardsUndo: true })],
    ...plan.stages.map(({ steps }) => steps),
  );
  await execute({ ...(await begin(twoGuards, runtime, store)), handlers: guarded });
  const { results } = store.runs[0]!;
  verdict = new CannotUndo("fake-failure", "written");

  await expect(undo()).rejects.toThrow("written");

  expect(store.runs[0]).toMatchObject({ isUndoing: false, kept: true, results });
});

test("a guard prevents a run from starting over, and the run then resumes where it stopped", async () => {
  runtime.failing.add("apply b");
  await expect(run()).rejects.toThrow();
  runtime.failing.clear();
  runtime.values.delete("a");
  verdict = new CannotUndo("fake-failure", "written");

  await expect(execute(next())).rejects.toThrow("written");
  await execute(next());

  expect(runtime.only("apply")).toEqual(["a", "guard", "b", "b"]);
});

test("a guard is overridden if data loss is accepted, and its objection is logged", async () => {
  await run();
  verdict = new CannotUndo("fake-failure", "written");
  const execution = next({ acceptDataLoss: true });
  await undoRun(store.runs[0]!, execution);
  expect(store.runs[0]?.outcome).toBe("undone");
  expect(execution.said.join("\n")).toMatch(/acceptDataLoss.*written/);
});
