/** Tests the last line of a run, which says whether writes are paused and which command to run. */
import type { Outcome, Run } from "../../../core/engine/journal";
import { FORMAT } from "../../../core/engine/stored-plan";
import type { Operation } from "../../../core/engine/operation";
import { moveTo } from "../../../core/engine/operation";
import type { Plan, Step } from "../../../core/engine/step";
import { readHistory } from "../../../core/migration/state/history";
import { remembered, formatStatus, formatWrites, WRITES_GO_ON } from "../../../core/migration/session/status";
import { MemoryStore, planOf, runWith, step } from "../engine/scene";

const stopping = step("stop zk-old1");

function run(operation: Operation, outcome?: Outcome, begun = [stopping]): Run {
  const plan: Plan = { ...planOf(), operation, stages: [{ phase: "fence", steps: [stopping] }] };
  return runWith({ plan, outcome, begunSteps: begun });
}

const ASKED = { consumers: ["ck"], active: "target" } as const;
const say = (...runs: readonly Run[]) => formatWrites(readHistory(runs), ASKED);

test.each<[string, readonly Run[]]>([
  ["nothing has happened", []],
  ["a move was stopped before its fence", [run(moveTo("target"), undefined, [])]],
  ["a move was undone", [run(moveTo("target"), "undone")]],
  [
    "all is done",
    [run(moveTo("target"), "done"), run({ kind: "repoint", consumer: "ck", to: "target" }, "done")],
  ],
])("writes are not paused if %s", (_, runs) => {
  expect(say(...runs)).toBe(WRITES_GO_ON);
});

test("past the fence of an unfinished move, both options are shown, with finishing first", () => {
  expect(say(run(moveTo("target")))).toBe(
    "WRITES ARE PAUSED: ck cannot write, because the move to the target is half done.\n" +
      "  Continue to target: run the same command again.\n" +
      "  Or return to source: pulumi config set active source && pulumi up",
  );
  const back = readHistory([run(moveTo("target"), "done"), run(moveTo("source"))]);
  expect(formatWrites(back, { ...ASKED, active: "source" })).toContain("Continue to source: run the same");
});

test("repeating the command is advised only for the side that the command requests", () => {
  expect(say(run(moveTo("target"), "done"), run(moveTo("source")))).toContain(
    "  Continue to source: pulumi config set active source && pulumi up\n" +
      "  Or return to target: run the same command again.",
  );
});

test("writes are not paused if a move was undone except on an unused host", () => {
  const check = step("still leads", { undo: undefined });
  const plan: Plan = { ...planOf(), stages: [{ phase: "fence", steps: [check, stopping] }] };
  const left = (...begunSteps: readonly Step[]) => say(runWith({ plan, begunSteps, isUndoing: true }));
  expect(left(check)).toBe(WRITES_GO_ON);
  expect(left(check, stopping)).toContain("WRITES ARE PAUSED");
});

test("a consumer that has not been repointed is reported as paused", () => {
  expect(say(run(moveTo("target"), "done"))).toContain(
    "the data is on the target, and ck is not repointed to it yet",
  );
});

test("a journal entry affects the status as soon as its write begins", async () => {
  expect(formatStatus()).toBeUndefined();
  const store = new MemoryStore();
  const journal = remembered(store, { migration: "migration-1", ...ASKED });
  await journal.read();
  expect(formatStatus()).toBe(WRITES_GO_ON);
  store.left = 0;
  const { plan } = run(moveTo("target"));
  const at = "2026-01-02T03:04:05Z";
  const written = journal.append([
    { run: "a", seq: 0, at, event: "begin", format: FORMAT, owner: "ana", plan, number: 0 },
    { run: "a", seq: 1, at, event: "intent", step: stopping.id },
  ]);
  await expect(written).rejects.toThrow("killed");
  expect(formatStatus()).toContain("WRITES ARE PAUSED");
});
