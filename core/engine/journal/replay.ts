/**
 * Derives the state of one run by applying its journal entries in order.
 *
 * A run starts with a `begin` entry, which has its plan. Only a _standby_, the first part of a live move, can get a second `begin`
 * entry. That one has the _continuation_: the rest of the move, which is appended to the plan.
 */
import { isStandbyOperation } from "../operation";
import { listSteps, type JsonObject, type Plan, type Step } from "../step";
import { fromStoredPlan, type StepDescriber } from "../stored-plan";
import type { BeginEntry, Entry, Outcome } from "./entry";
import type { Run } from "./run";
import { numberContinuedMove } from "./run-order";

/** What is known about the run after the entries so far. All maps and sets are by step id. */
interface RunState {
  plan: Plan;
  /** The run's place among the other runs (`run-order.ts`). */
  number: number;
  outcome?: Outcome;
  /** The run has gone back to its first stage, or will have to if it is resumed. */
  hasStartedOver: boolean;
  isUndoing: boolean;
  /** The last undo was cancelled because it would have lost data. */
  wasUndoCancelled: boolean;
  readonly stepsById: Map<string, Step>;
  /** In the order in which they began. */
  readonly begunSteps: Map<string, Step>;
  /** The results that count now. */
  readonly results: Map<string, JsonObject>;
  /** Like `results`, but keeps a step's last result after it was undone or the run started over. */
  readonly lastResults: Map<string, JsonObject>;
  /** The steps that were left to a later run, because their hosts were down. */
  readonly deferred: Set<string>;
  /** The steps whose undo was left to a later run. */
  readonly deferredUndo: Set<string>;
}

/**
 * @param entries the entries of one run, in sequence order
 * @returns undefined if they do not start with a `begin` entry
 */
export function replayRun(entries: readonly Entry[], describe?: StepDescriber): Run | undefined {
  const [first] = entries;
  if (first?.event !== "begin") return undefined;
  const state = createInitialState(fromStoredPlan(first.plan, describe), first.number);
  for (const entry of dropCancelledUndos(entries)) {
    const isLaterBegin = entry.event === "begin" && entry.seq > first.seq;
    if (isLaterBegin && isStandbyOperation(state.plan.operation)) continueStandby(state, entry, describe);
    else applyEntry(state, entry);
  }
  return toRun(first, entries, state);
}

function createInitialState(plan: Plan, number: number): RunState {
  return {
    plan,
    number,
    outcome: undefined,
    hasStartedOver: false,
    isUndoing: false,
    wasUndoCancelled: false,
    stepsById: new Map(listSteps(plan).map((step) => [step.id, step])),
    begunSteps: new Map(),
    results: new Map(),
    lastResults: new Map(),
    deferred: new Set(),
    deferredUndo: new Set(),
  };
}

/**
 * Drops the `undoing` entries of cancelled undos. An undo begins with its guards, the steps that check that no data
 * would be lost. If a guard objects, a `kept` entry is written and nothing is undone, so the `undoing` entries directly
 * before `kept` must not count.
 */
function dropCancelledUndos(entries: readonly Entry[]): Entry[] {
  const remaining: Entry[] = [];
  for (const entry of entries) {
    if (entry.event === "kept") {
      while (remaining.at(-1)?.event === "undoing") remaining.pop();
    }
    remaining.push(entry);
  }
  return remaining;
}

function applyEntry(state: RunState, entry: Entry): void {
  switch (entry.event) {
    case "intent":
      beginStep(state, entry.step);
      break;
    case "done":
      state.results.set(entry.step, entry.result ?? {});
      state.lastResults.set(entry.step, entry.result ?? {});
      break;
    case "deferred":
      if (state.isUndoing) state.deferredUndo.add(entry.step);
      else state.deferred.add(entry.step);
      break;
    case "restarted":
      startOver(state);
      break;
    case "undoing":
      state.isUndoing = true;
      state.wasUndoCancelled = false;
      // The undo is about to remove the effects of the steps. So if the run is resumed instead, it has to start over.
      startOver(state);
      break;
    case "undone":
      state.begunSteps.delete(entry.step);
      state.results.delete(entry.step);
      break;
    case "kept":
      // There is nothing to reset here, because `dropCancelledUndos` has removed the `undoing` entries of this undo.
      state.wasUndoCancelled = true;
      break;
    case "end":
      state.outcome = entry.outcome;
      state.isUndoing = false;
      break;
  }
}

/** If a step is begun again, only its latest beginning counts. */
function beginStep(state: RunState, stepId: string): void {
  state.isUndoing = false;
  const step = state.stepsById.get(stepId);
  state.begunSteps.delete(stepId);
  if (step) state.begunSteps.set(stepId, step);
  state.results.delete(stepId);
  state.deferred.delete(stepId);
  state.deferredUndo.delete(stepId);
}

/** Makes the run begin again at its first stage. The begun steps stay, because an undo must still cover them. */
function startOver(state: RunState): void {
  state.outcome = undefined;
  state.hasStartedOver = true;
  state.results.clear();
  state.deferred.clear();
}

/** Appends the continuation to the plan. Its steps count as not begun, even if the standby has run them. */
function continueStandby(state: RunState, begin: BeginEntry, describe?: StepDescriber): void {
  const continuation = fromStoredPlan(begin.plan, describe);
  state.plan = appendPlan(state.plan, continuation);
  // The move must now be sorted after the runs that have taken place while the standby waited.
  state.number = numberContinuedMove(begin.number);
  for (const step of listSteps(continuation)) {
    state.stepsById.set(step.id, step);
    state.begunSteps.delete(step.id);
    state.results.delete(step.id);
    state.lastResults.delete(step.id);
  }
}

/** Appends the stages of `continuation` to those of a standby. A step that both plans have is kept only in `continuation`. */
function appendPlan(standby: Plan, continuation: Plan): Plan {
  const repeated = new Set(listSteps(continuation).map(({ id }) => id));
  const earlier = standby.stages
    .map((stage) => ({ ...stage, steps: stage.steps.filter(({ id }) => !repeated.has(id)) }))
    .filter(({ steps }) => steps.length > 0);
  return { ...continuation, stages: [...earlier, ...continuation.stages] };
}

function toRun(begin: BeginEntry, entries: readonly Entry[], state: RunState): Run {
  return {
    id: begin.run,
    owner: begin.owner,
    begun: begin.at,
    entries,
    plan: state.plan,
    number: state.number,
    outcome: state.outcome,
    hasStartedOver: state.hasStartedOver,
    isUndoing: state.isUndoing,
    kept: state.wasUndoCancelled,
    results: state.results,
    found: state.lastResults,
    deferred: state.deferred,
    deferredUndo: state.deferredUndo,
    begunSteps: [...state.begunSteps.values()],
  };
}
