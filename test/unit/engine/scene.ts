/**
 * An in-memory runtime and journal store for testing the engine alone. They stand in for the hosts, but cannot simulate
 * slow or wrong answers.
 */
import { HostUnreachable } from "../../../core/engine/errors";
import type { Execution } from "../../../core/engine/execution";
import type { Entry, JournalStore, Run } from "../../../core/engine/journal";
import { Journal, runsOf } from "../../../core/engine/journal";
import { moveTo } from "../../../core/engine/operation";
import type { Handlers, Plan, Stage, Step } from "../../../core/engine/step";
import { stepsOf } from "../../../core/engine/step";
import type { Describe, StoredPlan } from "../../../core/engine/stored-plan";
import { fromStored, toStored } from "../../../core/engine/stored-plan";

export class MemoryStore implements JournalStore {
  readonly entries: Entry[] = [];
  /** The number of appends that still succeed. All later ones fail, as in a killed process. */
  left = Infinity;

  async append(entries: readonly Entry[]): Promise<void> {
    if (this.left <= 0) throw new Error("killed");
    this.left--;
    this.entries.push(...entries);
  }

  async read(): Promise<readonly Entry[]> {
    return this.entries;
  }

  get runs(): Run[] {
    return runsOf(this.entries, ({ id }) => ({ description: `set ${id}`, undo: `unset ${id}` }));
  }
}

/** Stores a value for each step, and records every handler call: `observe a`, `apply a`, `undo a`. */
export class Settings {
  readonly values = new Map<string, string>();
  readonly notes: string[] = [];
  /** The calls that should fail, such as `apply a` or `undo a`. */
  readonly failing = new Set<string>();

  readonly unreachable = new Set<string>();

  reach(host: string): void {
    if (this.unreachable.has(host))
      throw new HostUnreachable(host, {
        code: "ssh-unreachable",
        reason: "no route",
        fix: "Check the host.",
      });
  }

  note(what: "observe" | "apply" | "undo", stepId: string): void {
    this.notes.push(`${what} ${stepId}`);
    if (this.failing.has(`${what} ${stepId}`)) throw new Error(`${what} ${stepId} failed`);
  }

  only(what: "observe" | "apply" | "undo"): string[] {
    return this.notes.filter((call) => call.startsWith(what)).map((call) => call.slice(what.length + 1));
  }
}

export const handlers: Handlers<Settings> = {
  set: {
    async observe({ step: { id, host }, runtime, applied }) {
      runtime.reach(host);
      runtime.note("observe", id);
      const value = runtime.values.get(id);
      return {
        done: value === "set",
        found: value ?? "nothing",
        result: { from: applied ? "apply" : "observe" },
      };
    },
    async apply({ step: { id }, runtime }) {
      runtime.note("apply", id);
      runtime.values.set(id, "set");
      return { made: id };
    },
    async undo({ step: { id }, runtime }) {
      runtime.note("undo", id);
      runtime.values.delete(id);
    },
  },
};

export function step(id: string, more: Partial<Step> = {}): Step {
  return { id, host: "zk1", kind: "set", params: {}, description: `set ${id}`, undo: `unset ${id}`, ...more };
}

export function planOf(...stages: readonly (readonly Step[])[]): Plan {
  return {
    title: "test",
    operation: moveTo("target"),
    stages: stages.map((steps): Stage => ({ phase: "prepare", steps })),
  };
}

/** Builds a run in which no step has begun, unless `overrides` says otherwise. */
export function runWith(told: Partial<Run> = {}): Run {
  return {
    id: "run-1",
    plan: planOf(),
    owner: "ana",
    begun: "2026-01-02T03:04:05Z",
    entries: [],
    begunSteps: [],
    results: new Map(),
    deferred: new Set(),
    deferredUndo: new Set(),
    found: new Map(),
    restarted: false,
    isUndoing: false,
    ...told,
  };
}

/** The run as a later process reads it from the journal. */
export function reread(run: Run, describe: Describe): Run {
  const plan = fromStored(JSON.parse(JSON.stringify(toStored(run.plan))) as StoredPlan, describe);
  const begun = new Set(run.begunSteps.map(({ id }) => id));
  return { ...run, plan, begunSteps: stepsOf(plan).filter(({ id }) => begun.has(id)) };
}

export const clock = () => new Date("2026-01-02T03:04:05Z");

export async function begin(
  plan: Plan,
  runtime: Settings,
  store: MemoryStore,
): Promise<Execution<Settings> & { said: string[] }> {
  const said: string[] = [];
  const journal = await Journal.begin(store, { run: "run-1", owner: "ana", plan }, clock);
  return { plan, runtime, handlers, journal, said, progress: { say: (line) => said.push(line) } };
}

/** Prepares to resume the journaled run, as a new process would. */
export function another(
  runtime: Settings,
  store: MemoryStore,
): Execution<Settings> & { said: string[]; earlier: Run } {
  const earlier = store.runs[0]!;
  const said: string[] = [];
  const journal = Journal.resume(store, earlier, clock);
  return {
    plan: earlier.plan,
    runtime,
    handlers,
    journal,
    earlier,
    said,
    progress: { say: (line) => said.push(line) },
  };
}
