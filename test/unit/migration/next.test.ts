/**
 * Tests the next actions for every combination of a migration's state and the user's goal. Each state is a list of
 * journal runs.
 */
import type { Outcome, Run } from "../../../core/engine/journal";
import type { ActiveSide, Operation } from "../../../core/engine/operation";
import { moveTo } from "../../../core/engine/operation";
import type { Step } from "../../../core/engine/step";
import { readHistory } from "../../../core/migration/state/history";
import type { Action, Goal } from "../../../core/migration/state/next";
import { howToMove, isSettled, next, nextOfConsumer } from "../../../core/migration/state/next";
import { planOf, runWith, step } from "../engine/scene";

interface Told {
  readonly operation: Operation;
  readonly outcome?: Outcome;
  readonly isUndoing?: boolean;
  readonly begun?: readonly Step[];
}

const STOPPED = step("stop zk-old1", { kind: "zk.stop" });
const FOLDERS = step("back up zk-new1", { kind: "zk.backUpData" });
const RESTARTED = step("restart ck", { pointOfNoReturn: true });

const there: Told = { operation: moveTo("target"), outcome: "done" };
const back: Told = { operation: moveTo("source"), outcome: "done" };
const halfThere: Told = { operation: moveTo("target"), begun: [STOPPED] };
const halfBack: Told = { operation: moveTo("source"), begun: [STOPPED] };
const prepared: Told = { operation: { ...moveTo("source"), standby: true }, begun: [FOLDERS] };
const repointed = (to: ActiveSide): Told => ({
  operation: { kind: "repoint", consumer: "ck", to },
  outcome: "done",
});
const closed: Told = { operation: { kind: "finalize" }, outcome: "done" };

const STATES: Readonly<Record<string, readonly Told[]>> = {
  "nothing was moved yet": [],
  "half way to the target": [halfThere],
  "half undone from there": [{ ...halfThere, isUndoing: true }],
  "undone but for folders out of reach": [{ ...halfThere, isUndoing: true, begun: [FOLDERS] }],
  undone: [{ ...halfThere, outcome: "undone", begun: [] }],
  "on the target, ck still fenced": [there],
  "on the target, ck half repointed": [
    there,
    { ...repointed("target"), outcome: undefined, begun: [RESTARTED] },
  ],
  "on the target": [there, repointed("target")],
  "on the target, the rollback prepared": [there, repointed("target"), prepared],
  "half way to the source": [there, repointed("target"), halfBack],
  "on the source again, ck still fenced": [there, repointed("target"), back],
  "on the source again": [there, repointed("target"), back, repointed("source")],
  finalized: [there, repointed("target"), closed],
};

const WISHES: Readonly<Record<string, Partial<Goal>>> = {
  target: { active: "target" },
  source: { active: "source" },
  "target, other arguments": { active: "target", isStillWanted: () => false },
  "source, other arguments": { active: "source", isStillWanted: () => false },
  "target, finalized": { active: "target", finalized: true },
  "source, finalized": { active: "source", finalized: true },
};

test("the actions for every state and every goal", () => {
  const rows = Object.entries(STATES).flatMap(([state, told]) => [
    `${state}:`,
    ...Object.entries(WISHES).map(([name, goal]) => `  ${name.padEnd(24)} ${decide(told, goal)}`),
  ]);
  expect(`\n${rows.join("\n")}\n`).toMatchInlineSnapshot(`
   "
   nothing was moved yet:
     target                   move to the target
     source                   nothing
     target, other arguments  move to the target
     source, other arguments  nothing
     target, finalized        refuse: finalized: found true, while the data is still on the source
     source, finalized        refuse: finalized: found true, while active: source is asked for
   half way to the target:
     target                   resume the move to the target
     source                   undo the move to the target
     target, other arguments  undo the move to the target, then move to the target
     source, other arguments  undo the move to the target
     target, finalized        refuse: finalized: found true, while a move to the target is half done
     source, finalized        refuse: finalized: found true, while active: source is asked for
   half undone from there:
     target                   undo the move to the target, then move to the target
     source                   undo the move to the target
     target, other arguments  undo the move to the target, then move to the target
     source, other arguments  undo the move to the target
     target, finalized        refuse: finalized: found true, while a move to the target is half done
     source, finalized        refuse: finalized: found true, while active: source is asked for
   undone but for folders out of reach:
     target                   tidy the move to the target, then move to the target
     source                   tidy the move to the target
     target, other arguments  tidy the move to the target, then move to the target
     source, other arguments  tidy the move to the target
     target, finalized        refuse: finalized: found true, while a move to the target is half done
     source, finalized        refuse: finalized: found true, while active: source is asked for
   undone:
     target                   move to the target
     source                   nothing
     target, other arguments  move to the target
     source, other arguments  nothing
     target, finalized        refuse: finalized: found true, while the data is still on the source
     source, finalized        refuse: finalized: found true, while active: source is asked for
   on the target, ck still fenced:
     target                   nothing
     source                   move to the source
     target, other arguments  nothing
     source, other arguments  move to the source
     target, finalized        refuse: finalized: found true, while ck not repointed yet
     source, finalized        refuse: finalized: found true, while active: source is asked for
   on the target, ck half repointed:
     target                   nothing
     source                   move to the source
     target, other arguments  nothing
     source, other arguments  move to the source
     target, finalized        refuse: finalized: found true, while ck not repointed yet
     source, finalized        refuse: finalized: found true, while active: source is asked for
   on the target:
     target                   nothing
     source                   move to the source
     target, other arguments  nothing
     source, other arguments  move to the source
     target, finalized        finalize
     source, finalized        refuse: finalized: found true, while active: source is asked for
   on the target, the rollback prepared:
     target                   nothing
     source                   resume the move to the source
     target, other arguments  nothing
     source, other arguments  undo the move to the source, then move to the source
     target, finalized        undo the move to the source, then finalize
     source, finalized        refuse: finalized: found true, while active: source is asked for
   half way to the source:
     target                   undo the move to the source
     source                   resume the move to the source
     target, other arguments  undo the move to the source
     source, other arguments  undo the move to the source, then move to the source
     target, finalized        refuse: finalized: found true, while a move to the source is half done
     source, finalized        refuse: finalized: found true, while active: source is asked for
   on the source again, ck still fenced:
     target                   move to the target
     source                   nothing
     target, other arguments  move to the target
     source, other arguments  nothing
     target, finalized        refuse: finalized: found true, while the data is still on the source
     source, finalized        refuse: finalized: found true, while active: source is asked for
   on the source again:
     target                   move to the target
     source                   nothing
     target, other arguments  move to the target
     source, other arguments  nothing
     target, finalized        refuse: finalized: found true, while the data is still on the source
     source, finalized        refuse: finalized: found true, while active: source is asked for
   finalized:
     target                   nothing
     source                   refuse: active: found source, in a migration that is finalized
     target, other arguments  nothing
     source, other arguments  refuse: active: found source, in a migration that is finalized
     target, finalized        nothing
     source, finalized        refuse: active: found source, in a migration that is finalized
   "
  `);
});

test("a rollback is a plain undo only if the journal and the hosts agree that the target is unused", async () => {
  const rows: string[] = [];
  for (const [state, told] of Object.entries(STATES)) {
    for (const to of ["target", "source"] as const) {
      for (const isUnused of [true, false]) {
        const observe = jest.fn(async () => isUnused);
        const how = await howToMove(readHistory(runsOf(told)), to, observe);
        const description = how.kind === "plan" ? "plan" : `undo ${how.run.id}`;
        if (observe.mock.calls.length === 0) expect(description).toBe("plan");
        else rows.push(`${state}; to the ${to}; ${isUnused ? "unused" : "used"}: ${description}`);
      }
    }
  }
  expect(rows).toEqual([
    "on the target, ck still fenced; to the source; unused: undo run-0",
    "on the target, ck still fenced; to the source; used: plan",
  ]);
});

test("a consumer is repointed after the move, and its repointing is resumed unless the arguments have changed", () => {
  const states = Object.entries(STATES).map(([state, told]) => {
    const act = (to: ActiveSide, isStillWanted = true) =>
      nextOfConsumer(readHistory(runsOf(told)), { consumer: "ck", to }, () => isStillWanted).kind;
    return `${state}: ${act("target")}, ${act("source")}; with other arguments ${act("target", false)}`;
  });
  expect(`\n${states.join("\n")}\n`).toMatchInlineSnapshot(`
   "
   nothing was moved yet: repoint, nothing; with other arguments repoint
   half way to the target: repoint, nothing; with other arguments repoint
   half undone from there: repoint, nothing; with other arguments repoint
   undone but for folders out of reach: repoint, nothing; with other arguments repoint
   undone: repoint, nothing; with other arguments repoint
   on the target, ck still fenced: repoint, repoint; with other arguments repoint
   on the target, ck half repointed: resume, repoint; with other arguments repoint
   on the target: nothing, repoint; with other arguments nothing
   on the target, the rollback prepared: nothing, repoint; with other arguments nothing
   half way to the source: nothing, repoint; with other arguments nothing
   on the source again, ck still fenced: repoint, repoint; with other arguments repoint
   on the source again: repoint, nothing; with other arguments repoint
   finalized: nothing, repoint; with other arguments nothing
   "
  `);
});

test("a migration is settled even if clean-up on unreachable hosts remains", () => {
  const rest = readHistory(runsOf(STATES["undone but for folders out of reach"] ?? []));
  const acts = (active: ActiveSide) => next(rest, goalOf({ active }));
  expect([isSettled(acts("source")), isSettled(acts("target")), isSettled([])]).toEqual([true, false, true]);
});

function decide(told: readonly Told[], goal: Partial<Goal>): string {
  try {
    return (
      next(readHistory(runsOf(told)), goalOf(goal))
        .map(say)
        .join(", then ") || "nothing"
    );
  } catch (error) {
    return `refuse: ${(error as Error).message.split("; ")[0]}`;
  }
}

function say(act: Action): string {
  switch (act.kind) {
    case "move":
      return `move to the ${act.to}`;
    case "finalize":
      return "finalize";
    default:
      return `${act.kind} the move to the ${act.run.plan.operation.to}`;
  }
}

function goalOf(goal: Partial<Goal>): Goal {
  return { active: "target", finalized: false, consumers: ["ck"], isStillWanted: () => true, ...goal };
}

function runsOf(told: readonly Told[]): Run[] {
  return told.map(({ operation, outcome, isUndoing = false, begun = [] }, index) =>
    runWith({ id: `run-${index}`, plan: { ...planOf(), operation }, outcome, isUndoing, begunSteps: begun }),
  );
}
