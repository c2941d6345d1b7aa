/** Tests the history that is derived from sequences of moves and repointings. */
import type { Outcome, Run } from "../../../core/engine/journal";
import type { ActiveSide, Operation } from "../../../core/engine/operation";
import { createMoveOperation } from "../../../core/engine/operation";
import type { JsonObject, Step } from "../../../core/engine/step";
import { readHistory } from "../../../core/migration/state/history";
import { buildTestPlan, buildFakeRun, ROUTE_WITHOUT_FENCE, fakeStep } from "../engine/fake-execution";

let count = 0;

/** Builds a journal run of `operation` in which the steps in `begun` have started. */
function buildRun(operation: Operation, outcome?: Outcome, begun: readonly Step[] = []): Run {
  return buildFakeRun({
    id: `run-${count++}`,
    plan: { ...buildTestPlan(), operation },
    outcome,
    begunSteps: begun,
  });
}

/** Builds a migration that leaves the source serving, because no other can be undone once it is done. */
function buildMigrationRun(outcome?: Outcome): Run {
  const run = buildRun(createMoveOperation("target"), outcome);
  return { ...run, plan: { ...run.plan, route: ROUTE_WITHOUT_FENCE } };
}

const buildRollbackRun = (outcome?: Outcome) => buildRun(createMoveOperation("source"), outcome);
const buildRepointRun = (to: ActiveSide, outcome?: Outcome, begun: readonly Step[] = []) =>
  buildRun({ kind: "repoint", consumer: "ck", to }, outcome, begun);
const restarted = [fakeStep("restart", { pointOfNoReturn: true })];

test("nothing has happened: the source is active", () => {
  expect(readHistory([])).toMatchObject({ active: "source", finalized: false });
  expect(readHistory([]).pendingMove).toBeUndefined();
});

test("an interrupted move is pending, and leaves the source active", () => {
  const pending = buildMigrationRun();
  expect(readHistory([pending])).toMatchObject({ active: "source", pendingMove: pending });
});

test("a move that is done can be undone as long as no consumer worked with the target", () => {
  const moved = buildMigrationRun("done");
  expect(readHistory([moved])).toMatchObject({
    active: "target",
    undoableMove: moved,
    pendingMove: undefined,
  });
  expect(readHistory([moved, buildRepointRun("target")]).undoableMove).toBe(moved);
  expect(readHistory([moved, buildRepointRun("target", "undone")]).undoableMove).toBe(moved);
  expect(readHistory([moved, buildRepointRun("target", undefined, restarted)]).undoableMove).toBeUndefined();
  expect(readHistory([moved, buildRepointRun("target", "done")]).undoableMove).toBeUndefined();
});

test("a move that has fenced the source cannot be undone once it is done", () => {
  expect(readHistory([buildRun(createMoveOperation("target"), "done")]).undoableMove).toBeUndefined();
});

test("an undone move leaves no trace, and another move may follow", () => {
  const second = buildMigrationRun("done");
  expect(readHistory([buildMigrationRun("undone")])).toMatchObject({
    active: "source",
    undoableMove: undefined,
  });
  expect(readHistory([buildMigrationRun("undone"), second])).toMatchObject({
    active: "target",
    undoableMove: second,
  });
});

test("a partly undone move is pending again", () => {
  const half = buildMigrationRun();
  expect(readHistory([buildMigrationRun("undone"), half])).toMatchObject({
    active: "source",
    pendingMove: half,
  });
});

test("after a rollback, the source is active, nothing can be undone, and consumers await their release", () => {
  const history = readHistory([
    buildMigrationRun("done"),
    buildRepointRun("target", "done"),
    buildRollbackRun("done"),
  ]);
  expect(history).toMatchObject({ active: "source", undoableMove: undefined, pendingMove: undefined });
  expect(history.getPlacement("ck").on).toBe("target");
  expect(history.getConsumerState("ck")).toBe("cut off");
  expect(history.consumersLeftOnTarget).toEqual(["ck"]);
  const released = readHistory([...history.runs, buildRepointRun("source", "done")]);
  expect(released.getPlacement("ck").on).toBe("source");
  expect(released.getConsumerState("ck")).toBe("settled");
  expect(released.consumersLeftOnTarget).toEqual([]);
});

test("a rollback that was interrupted leaves the target active", () => {
  const pending = buildRollbackRun();
  const history = readHistory([buildMigrationRun("done"), buildRepointRun("target", "done"), pending]);
  expect(history).toMatchObject({ active: "target", pendingMove: pending });
});

test("after a migration, a rollback and another migration, only the last move counts", () => {
  const third = buildMigrationRun("done");
  const history = readHistory([
    buildMigrationRun("done"),
    buildRepointRun("target", "done"),
    buildRollbackRun("done"),
    buildRepointRun("source", "done"),
    third,
  ]);
  expect(history).toMatchObject({ active: "target", undoableMove: third });
  expect(history.consumersLeftOnTarget).toEqual([]);
});

test("a migration is finalized only once the finalize run has finished", () => {
  expect(readHistory([buildMigrationRun("done"), buildRun({ kind: "finalize" })]).finalized).toBe(false);
  expect(readHistory([buildMigrationRun("done"), buildRun({ kind: "finalize" }, "done")]).finalized).toBe(
    true,
  );
});

test("a consumer is placed where it was last released, and possibly where an interrupted repointing sent it", () => {
  const migrated = [buildMigrationRun("done"), buildRepointRun("target", "done")];
  expect(readHistory([]).getPlacement("ck")).toEqual({ on: "source" });
  expect(readHistory([buildMigrationRun("done"), buildRepointRun("target")]).getPlacement("ck")).toEqual({
    on: "source",
  });
  expect(
    readHistory([buildMigrationRun("done"), buildRepointRun("target", undefined, restarted)]).getPlacement(
      "ck",
    ),
  ).toEqual({
    on: "source",
    perhapsOn: "target",
  });
  expect(readHistory(migrated).getPlacement("ck")).toEqual({ on: "target" });
  expect(
    readHistory([...migrated, buildRollbackRun("done"), buildRepointRun("source")]).getPlacement("ck"),
  ).toEqual({ on: "target" });
  expect(
    readHistory([...migrated, buildRollbackRun("done"), buildRepointRun("source", "done")]).getPlacement(
      "ck",
    ),
  ).toEqual({
    on: "source",
  });
});

test("a repointing that stopped before a start is to be undone with its move", () => {
  const stopped = buildRepointRun("target");
  const again = buildRepointRun("target");
  expect(readHistory([buildMigrationRun("done"), stopped, again]).interruptedRepointings).toEqual([
    again,
    stopped,
  ]);
  expect(
    readHistory([buildMigrationRun("done"), buildRepointRun("target", "undone")]).interruptedRepointings,
  ).toEqual([]);
  expect(
    readHistory([buildMigrationRun("done"), stopped, buildMigrationRun("done")]).interruptedRepointings,
  ).toEqual([]);
});

test("after a second migration, a consumer awaits repointing even though it was last repointed to the target", () => {
  const migrated = [buildMigrationRun("done"), buildRepointRun("target", "done")];
  expect(readHistory(migrated).getConsumerState("ck")).toBe("settled");
  const again = readHistory([
    ...migrated,
    buildRollbackRun("done"),
    buildRepointRun("source", undefined, restarted),
    buildMigrationRun("done"),
  ]);
  expect(again).toMatchObject({ active: "target" });
  expect(again.getConsumerState("ck")).toBe("cut off");
  expect(readHistory([...again.runs, buildRepointRun("target", "done")]).getConsumerState("ck")).toBe(
    "settled",
  );
  expect(readHistory([]).getConsumerState("ck")).toBe("settled");
});

test("a consumer that no move knows is added after a migration, and settled after a rollback", () => {
  const migrated = [buildMigrationRun("done")];
  expect(readHistory(migrated).getConsumerState("ck")).toBe("added");
  expect(readHistory([...migrated, buildRollbackRun("done")]).getConsumerState("ck")).toBe("settled");
});

test("an undone repointing does not count as the last repointing", () => {
  const released = buildRepointRun("source", "done");
  const before = [
    buildMigrationRun("done"),
    buildRepointRun("target", "done"),
    buildRollbackRun("done"),
    released,
  ];
  const taken = readHistory([...before, buildMigrationRun("undone"), buildRepointRun("target", "undone")]);
  expect(taken.findLastRepointing("ck")).toBe(released);
  expect(taken.getConsumerState("ck")).toBe("settled");
  expect(
    readHistory([buildMigrationRun("undone"), buildRepointRun("target", "undone")]).findLastRepointing("ck"),
  ).toBeUndefined();
  const half = buildRepointRun("target");
  expect(readHistory([...before, buildMigrationRun("done"), half]).findLastRepointing("ck")).toBe(half);
  expect(readHistory(before).findLastRepointing("another")).toBeUndefined();
});

test("a step's last result is kept after an undo, and marked as no longer valid", () => {
  const first = buildRunWithResult("done", { tables: 3 });
  const taken = { ...buildRunWithResult("undone", { tables: 4 }), results: new Map() };
  expect(readHistory([]).findLastResult("record ck")).toBeUndefined();
  expect(readHistory([first]).findLastResult("record ck")).toEqual({
    result: { tables: 3 },
    isInEffect: true,
  });
  expect(readHistory([first, taken]).findLastResult("record ck")).toEqual({
    result: { tables: 4 },
    isInEffect: false,
  });
  expect(readHistory([first, buildMigrationRun()]).findLastResult("record ck")).toEqual({
    result: { tables: 3 },
    isInEffect: true,
  });
});

/** Builds a move with one recorded step result. */
function buildRunWithResult(outcome: Outcome, result: JsonObject): Run {
  const results = new Map([["record ck", result]]);
  return { ...buildMigrationRun(outcome), results, found: results };
}

test("an undone move is settled only if its remaining steps are all on the destination", () => {
  const buildPartlyUndoneHistory = (...begun: readonly Step[]) =>
    readHistory([{ ...buildRun(createMoveOperation("target"), undefined, begun), isUndoing: true }]);
  const backUpData = fakeStep("set aside", { kind: "zk.backUpData" });
  const start = fakeStep("start", { kind: "zk.start" });
  const proof = fakeStep("verify tree", { kind: "zk.verifyTree", undo: undefined });
  expect(buildPartlyUndoneHistory(backUpData, start, proof).isSettledOn("source")).toBe(true);
  const buildPortRuleStep = (args: JsonObject) => fakeStep("close", { kind: "zk.closePort", params: args });
  expect(buildPartlyUndoneHistory(buildPortRuleStep({ port: 2181 })).isSettledOn("source")).toBe(true);
  expect(
    buildPartlyUndoneHistory(backUpData, fakeStep("arm", { kind: "zk.arm" })).isSettledOn("source"),
  ).toBe(false);
  expect(
    readHistory([buildRun(createMoveOperation("target"), undefined, [backUpData])]).isSettledOn("source"),
  ).toBe(false);
});

test("once a copying rollback has begun, the migration can no longer be undone", () => {
  const moved = buildMigrationRun("done");
  expect(readHistory([moved, buildRollbackRun()]).undoableMove).toBeUndefined();
  expect(readHistory([moved, buildRollbackRun("undone")])).toMatchObject({
    active: "target",
    undoableMove: undefined,
  });
});
