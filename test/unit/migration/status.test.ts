/** What the last line of a run says, however it ends: whether writes are paused, and what to type. */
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
])("writes go on where %s", (_, runs) => {
  expect(say(...runs)).toBe(WRITES_GO_ON);
});

test("behind the fence of a half done move both ways are said, the one that was begun first", () => {
  expect(say(run(moveTo("target")))).toBe(
    "WRITES ARE PAUSED: ck cannot write, because the move to the target is half done.\n" +
      "  Go on to the target: run the same command again.\n" +
      "  Go to the source instead: pulumi config set active source && pulumi up",
  );
  const back = readHistory([run(moveTo("target"), "done"), run(moveTo("source"))]);
  expect(formatWrites(back, { ...ASKED, active: "source" })).toContain("Go on to the source: run the same");
});

test("the same command is advised only for the side that it goes to", () => {
  expect(say(run(moveTo("target"), "done"), run(moveTo("source")))).toContain(
    "  Go on to the source: pulumi config set active source && pulumi up\n" +
      "  Go to the target instead: run the same command again.",
  );
});

test("writes go on where a move was undone except on a host that serves nobody", () => {
  const check = step("still leads", { undo: undefined });
  const plan: Plan = { ...planOf(), stages: [{ phase: "fence", steps: [check, stopping] }] };
  const left = (...begunSteps: readonly Step[]) => say(runWith({ plan, begunSteps, isUndoing: true }));
  expect(left(check)).toBe(WRITES_GO_ON);
  expect(left(check, stopping)).toContain("WRITES ARE PAUSED");
});

test("a consumer that has not followed the data waits", () => {
  expect(say(run(moveTo("target"), "done"))).toContain(
    "the data is on the target, and ck is not repointed to it yet",
  );
});

test("what is written into the journal counts from the moment on in which it is written", async () => {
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
