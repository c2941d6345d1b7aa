/** Tests the history that is derived from sequences of moves and repointings. */
import type { Outcome, Run } from "../../../core/engine/journal";
import type { ActiveSide, Operation } from "../../../core/engine/operation";
import { moveTo } from "../../../core/engine/operation";
import type { JsonObject, Step } from "../../../core/engine/step";
import { readHistory } from "../../../core/migration/state/history";
import { planOf, runWith, step } from "../engine/scene";

let count = 0;

/** A run of an operation; `begun` are the steps that it began. */
function run(operation: Operation, outcome?: Outcome, begun: readonly Step[] = []): Run {
  return runWith({ id: `run-${count++}`, plan: { ...planOf(), operation }, outcome, begunSteps: begun });
}

const forward = (outcome?: Outcome) => run(moveTo("target"), outcome);
const back = (outcome?: Outcome) => run(moveTo("source"), outcome);
const repoint = (to: ActiveSide, outcome?: Outcome, begun: readonly Step[] = []) =>
  run({ kind: "repoint", consumer: "ck", to }, outcome, begun);
const restarted = [step("restart", { pointOfNoReturn: true })];

test("nothing has happened: the source is active", () => {
  expect(readHistory([])).toMatchObject({ active: "source", finalized: false });
  expect(readHistory([]).pendingMove).toBeUndefined();
});

test("an interrupted move is pending, and leaves the source active", () => {
  const pending = forward();
  expect(readHistory([pending])).toMatchObject({ active: "source", pendingMove: pending });
});

test("a move that is done can be undone as long as no consumer worked with the target", () => {
  const moved = forward("done");
  expect(readHistory([moved])).toMatchObject({ active: "target", undoable: moved, pendingMove: undefined });
  expect(readHistory([moved, repoint("target")]).undoable).toBe(moved);
  expect(readHistory([moved, repoint("target", "undone")]).undoable).toBe(moved);
  expect(readHistory([moved, repoint("target", undefined, restarted)]).undoable).toBeUndefined();
  expect(readHistory([moved, repoint("target", "done")]).undoable).toBeUndefined();
});

test("an undone move leaves no trace, and another move may follow", () => {
  const second = forward("done");
  expect(readHistory([forward("undone")])).toMatchObject({ active: "source", undoable: undefined });
  expect(readHistory([forward("undone"), second])).toMatchObject({ active: "target", undoable: second });
});

test("a partly undone move is pending again", () => {
  const half = forward();
  expect(readHistory([forward("undone"), half])).toMatchObject({ active: "source", pendingMove: half });
});

test("after a rollback, the source is active, nothing can be undone, and consumers await their release", () => {
  const history = readHistory([forward("done"), repoint("target", "done"), back("done")]);
  expect(history).toMatchObject({ active: "source", undoable: undefined, pendingMove: undefined });
  expect(history.workedOf("ck").on).toBe("target");
  expect(history.awaitsRelease("ck")).toBe(true);
  expect(history.unreleased).toEqual(["ck"]);
  const released = readHistory([...history.runs, repoint("source", "done")]);
  expect(released.workedOf("ck").on).toBe("source");
  expect(released.awaitsRelease("ck")).toBe(false);
  expect(released.unreleased).toEqual([]);
});

test("a rollback that was interrupted leaves the target active", () => {
  const pending = back();
  const history = readHistory([forward("done"), repoint("target", "done"), pending]);
  expect(history).toMatchObject({ active: "target", pendingMove: pending });
});

test("after a migration, a rollback and another migration, only the last move counts", () => {
  const third = forward("done");
  const history = readHistory([
    forward("done"),
    repoint("target", "done"),
    back("done"),
    repoint("source", "done"),
    third,
  ]);
  expect(history).toMatchObject({ active: "target", undoable: third });
  expect(history.awaitsRelease("ck")).toBe(false);
});

test("a migration is finalized only once the finalize run has finished", () => {
  expect(readHistory([forward("done"), run({ kind: "finalize" })]).finalized).toBe(false);
  expect(readHistory([forward("done"), run({ kind: "finalize" }, "done")]).finalized).toBe(true);
});

test("a consumer is placed where it was last released, and possibly where an interrupted repointing sent it", () => {
  const there = [forward("done"), repoint("target", "done")];
  expect(readHistory([]).workedOf("ck")).toEqual({ on: "source" });
  expect(readHistory([forward("done"), repoint("target")]).workedOf("ck")).toEqual({ on: "source" });
  expect(readHistory([forward("done"), repoint("target", undefined, restarted)]).workedOf("ck")).toEqual({
    on: "source",
    perhapsOn: "target",
  });
  expect(readHistory(there).workedOf("ck")).toEqual({ on: "target" });
  expect(readHistory([...there, back("done"), repoint("source")]).workedOf("ck")).toEqual({ on: "target" });
  expect(readHistory([...there, back("done"), repoint("source", "done")]).workedOf("ck")).toEqual({
    on: "source",
  });
});

test("a repointing that stopped before a start is to be undone with its move", () => {
  const stopped = repoint("target");
  const again = repoint("target");
  expect(readHistory([forward("done"), stopped, again]).halfRepointed).toEqual([again, stopped]);
  expect(readHistory([forward("done"), repoint("target", "undone")]).halfRepointed).toEqual([]);
  expect(readHistory([forward("done"), stopped, forward("done")]).halfRepointed).toEqual([]);
});

test("after a second migration, a consumer awaits repointing even though it was last repointed to the target", () => {
  const there = [forward("done"), repoint("target", "done")];
  expect(readHistory(there).awaitsRepointing("ck")).toBe(false);
  const again = readHistory([
    ...there,
    back("done"),
    repoint("source", undefined, restarted),
    forward("done"),
  ]);
  expect(again).toMatchObject({ active: "target" });
  expect(again.awaitsRepointing("ck")).toBe(true);
  expect(again.fencedBy("ck")).toBe(again.runs.at(-1)?.id);
  expect(readHistory([...again.runs, repoint("target", "done")]).awaitsRepointing("ck")).toBe(false);
  expect(readHistory([]).awaitsRepointing("ck")).toBe(false);
});

test("an undone repointing does not count as the last repointing", () => {
  const released = repoint("source", "done");
  const before = [forward("done"), repoint("target", "done"), back("done"), released];
  const taken = readHistory([...before, forward("undone"), repoint("target", "undone")]);
  expect(taken.lastRepointing("ck")).toBe(released);
  expect(taken.awaitsRepointing("ck")).toBe(false);
  expect(readHistory([forward("undone"), repoint("target", "undone")]).lastRepointing("ck")).toBeUndefined();
  const half = repoint("target");
  expect(readHistory([...before, forward("done"), half]).lastRepointing("ck")).toBe(half);
  expect(readHistory(before).lastRepointing("another")).toBeUndefined();
});

test("a step's last result is kept after an undo, and marked as no longer valid", () => {
  const first = recorded("done", { tables: 3 });
  const taken = { ...recorded("undone", { tables: 4 }), results: new Map() };
  expect(readHistory([]).lastDone("record ck")).toBeUndefined();
  expect(readHistory([first]).lastDone("record ck")).toEqual({ result: { tables: 3 }, stands: true });
  expect(readHistory([first, taken]).lastDone("record ck")).toEqual({ result: { tables: 4 }, stands: false });
  expect(readHistory([first, forward()]).lastDone("record ck")).toEqual({
    result: { tables: 3 },
    stands: true,
  });
});

/** Builds a move with one recorded step result. */
function recorded(outcome: Outcome, result: JsonObject): Run {
  const results = new Map([["record ck", result]]);
  return { ...forward(outcome), results, found: results };
}

test("an undone move is settled only if its remaining steps are all on the destination", () => {
  const rest = (...begun: readonly Step[]) =>
    readHistory([{ ...run(moveTo("target"), undefined, begun), isUndoing: true }]);
  const backUpData = step("set aside", { kind: "zk.backUpData" });
  const start = step("start", { kind: "zk.start" });
  const proof = step("verify tree", { kind: "zk.verifyTree", undo: undefined });
  expect(rest(backUpData, start, proof).isSettledOn("source")).toBe(true);
  const rule = (args: JsonObject) => step("close", { kind: "zk.closePort", params: args });
  expect(rest(rule({ port: 2181 })).isSettledOn("source")).toBe(true);
  expect(rest(rule({ port: 2181, silent: true })).isSettledOn("source")).toBe(false);
  expect(rest(backUpData, step("stop", { kind: "zk.stop" })).isSettledOn("source")).toBe(false);
  expect(readHistory([run(moveTo("target"), undefined, [backUpData])]).isSettledOn("source")).toBe(false);
});

test("once a copying rollback has begun, the migration can no longer be undone", () => {
  const moved = forward("done");
  expect(readHistory([moved, back()]).undoable).toBeUndefined();
  expect(readHistory([moved, back("undone")])).toMatchObject({ active: "target", undoable: undefined });
});
