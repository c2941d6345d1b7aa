/**
 * The journal of what was done, written on the hosts that are changed.
 *
 * Pulumi saves its state only when a resource is finished, so a killed run would leave no record there. Every entry is
 * written and synced before the action that it announces. Entries are only appended. Together, the entries on any
 * majority of the hosts are the whole journal, so some hosts may be down.
 *
 * This file defines the entries, and reads runs from them. A {@link JournalStore} stores them.
 */
import { inOrder } from "./in-order";
import { formatOperation } from "./operation";
import type { JsonObject, Plan, Step } from "./step";
import { stepsOf } from "./step";
import type { Describe, StoredPlan } from "./stored-plan";
import { FORMAT, fromStored, toStored } from "./stored-plan";

export type Entry = {
  /** Which run this belongs to; every run begins with a `begin` entry. */
  readonly run: string;
  /** Position in the run, from 0; (run, seq) is unique. */
  readonly seq: number;
  /** ISO 8601, the operator's clock. */
  readonly at: string;
} & (
  | {
      readonly event: "begin";
      readonly format: typeof FORMAT;
      readonly owner: string;
      readonly plan: StoredPlan;
      /** How many runs were begun before it. Runs are put in order by this, because clocks may be wrong. */
      readonly number?: number;
    }
  | { readonly event: "intent"; readonly step: string }
  | { readonly event: "done"; readonly step: string; readonly result?: JsonObject; readonly found: string }
  | { readonly event: "failed"; readonly step: string; readonly reason: string }
  /** The step's host was unreachable, and the run went on without it. During an undo, it is the undo that is deferred. */
  | { readonly event: "deferred"; readonly step: string; readonly reason: string }
  /**
   * Somebody has undone a step that had to last. The run starts over, and what it left on the hosts no longer counts.
   */
  | { readonly event: "restarted"; readonly because: string }
  | { readonly event: "undoing"; readonly step: string }
  /** `lossAccepted`: the step is a guard that objected, and was overridden by `acceptDataLoss`. */
  | { readonly event: "undone"; readonly step: string; readonly lossAccepted?: true }
  /** The undo that had just begun would have lost data. The run is as it was before, and cannot be undone any more. */
  | { readonly event: "kept"; readonly because: string }
  | { readonly event: "end"; readonly outcome: Outcome }
  /** Belongs to no run: says which resource manages `what` from now on. `by` holds all names of that resource. */
  | { readonly event: "owned"; readonly what: string; readonly by: readonly string[] }
);

export type Begin = Extract<Entry, { readonly event: "begin" }>;

/** Used instead of a run's name for entries that belong to no run. */
const OWNERS = "owners";

/** How a run ended: all steps done, or all undone. */
export type Outcome = "done" | "undone";

type WithoutPlace<T> = T extends unknown ? Omit<T, "run" | "seq" | "at"> : never;
/** An entry without run, number and time. The {@link Journal} adds these. */
export type Event = WithoutPlace<Entry>;

export interface JournalStore {
  /** Returns once the entries are synced on a majority of the journal's hosts. */
  append(entries: readonly Entry[]): Promise<void>;
  /** All entries that any reachable host holds, in any order, duplicates removed. */
  read(): Promise<readonly Entry[]>;
}

/** One run, as read from its entries. */
export interface Run {
  readonly id: string;
  readonly plan: Plan;
  readonly owner: string;
  readonly begun: string;
  readonly number?: number;
  readonly entries: readonly Entry[];
  /** Absent while the run is unfinished. */
  readonly outcome?: Outcome;
  /** Steps that were begun, finished or not, in that order. */
  readonly begunSteps: readonly Step[];
  /** Results of the steps that are done and not undone, since the run last started over. */
  readonly results: ReadonlyMap<string, JsonObject>;
  /** Ids of the steps that the run has passed without completing them, because their hosts were unreachable. */
  readonly deferred: ReadonlySet<string>;
  /** Ids of the steps that count as undone although their hosts were unreachable. */
  readonly deferredUndo: ReadonlySet<string>;
  /** The last result of each step, also of steps that were undone since. */
  readonly found: ReadonlyMap<string, JsonObject>;
  /** The run has started over: what looks done on the hosts may be left from before. */
  readonly restarted: boolean;
  /** Somebody has begun to undo it, and that is not finished. */
  readonly isUndoing: boolean;
  /** An undo was given up, because it would have lost data. @default false */
  readonly kept?: boolean;
}

/** The same run with each of its steps replaced. */
export function withSteps(run: Run, replace: (step: Step) => Step): Run {
  const steps = new Map(stepsOf(run.plan).map((step) => [step, replace(step)]));
  const now = (step: Step) => steps.get(step) ?? replace(step);
  const stages = run.plan.stages.map((stage) => ({ ...stage, steps: stage.steps.map(now) }));
  return { ...run, plan: { ...run.plan, stages }, begunSteps: run.begunSteps.map(now) };
}

/** The person in the owner of a run: `ops@laptop`. The owner also names the process. */
export function personOf(owner: string): string {
  return owner.split(",")[0] ?? owner;
}

/** `move to the target, begun 2026-12-22T02:01:02Z by ops@laptop` */
export function formatRun({ plan, begun, owner }: Pick<Run, "plan" | "begun" | "owner">): string {
  return `${formatOperation(plan.operation)}, begun ${begun.replace(/\.\d+/, "")} by ${personOf(owner)}`;
}

/** The names of the resource that manages `what`. */
export function ownerOf(entries: readonly Entry[], what: string): readonly string[] | undefined {
  return ownings(entries).findLast((entry) => entry.what === what)?.by;
}

export function ownedBy(
  entries: readonly Entry[],
  owning: { readonly what: string; readonly by: readonly string[]; readonly at: string },
): Entry {
  const seq = (ownings(entries).at(-1)?.seq ?? -1) + 1;
  return { run: OWNERS, seq, event: "owned", ...owning };
}

function ownings(entries: readonly Entry[]) {
  return entries.filter((entry) => entry.event === "owned").sort((a, b) => a.seq - b.seq);
}

/**
 * Reads the runs from the entries, the oldest first. They are sorted by number, or by time if they have none.
 * @param describe needed only to show their steps
 */
export function runsOf(entries: readonly Entry[], describe?: Describe): Run[] {
  const byRun = new Map<string, Entry[]>();
  for (const entry of entries) {
    const list = byRun.get(entry.run) ?? [];
    list.push(entry);
    byRun.set(entry.run, list);
  }
  return [...byRun.values()]
    .map((list) =>
      readRun(
        list.sort((a, b) => a.seq - b.seq),
        describe,
      ),
    )
    .filter((run): run is Run => run !== undefined)
    .sort((a, b) => (a.number ?? -1) - (b.number ?? -1) || (a.begun < b.begun ? -1 : 1));
}

function readRun(entries: readonly Entry[], describe?: Describe): Run | undefined {
  const first = entries[0];
  if (first?.event !== "begin") return undefined;
  const plan = fromStored(first.plan, describe);
  const steps = new Map(stepsOf(plan).map((step) => [step.id, step]));
  const begun = new Map<string, Step>();
  const results = new Map<string, JsonObject>();
  const found = new Map<string, JsonObject>();
  const deferred = new Set<string>();
  const deferredUndo = new Set<string>();
  let outcome: Outcome | undefined;
  let restarted = false;
  let isUndoing = false;
  let kept = false;
  for (const entry of withoutUndosGivenUp(entries)) {
    if (entry.event === "kept" || entry.event === "undoing") kept = entry.event === "kept";
    if (entry.event === "end") {
      outcome = entry.outcome;
      isUndoing = false;
    }
    if (entry.event === "undoing") isUndoing = true;
    if (entry.event === "intent") {
      isUndoing = false;
      const step = steps.get(entry.step);
      // If a step was begun again, only its latest beginning counts.
      begun.delete(entry.step);
      if (step) begun.set(entry.step, step);
      results.delete(entry.step);
      deferred.delete(entry.step);
      deferredUndo.delete(entry.step);
    }
    if (entry.event === "deferred") (isUndoing ? deferredUndo : deferred).add(entry.step);
    if (entry.event === "done") {
      results.set(entry.step, entry.result ?? {});
      found.set(entry.step, entry.result ?? {});
    }
    if (entry.event === "restarted" || entry.event === "undoing") {
      // A run that is half undone counts as unfinished. Continuing it means starting over.
      outcome = undefined;
      restarted = true;
      results.clear();
      deferred.clear();
    }
    if (entry.event === "undone") {
      begun.delete(entry.step);
      results.delete(entry.step);
    }
  }
  return {
    id: first.run,
    plan,
    owner: first.owner,
    begun: first.at,
    number: first.number,
    entries,
    outcome,
    begunSteps: [...begun.values()],
    results,
    deferred,
    deferredUndo,
    found,
    restarted,
    isUndoing,
    kept,
  };
}

/** Only guards begin an undo that is given up, so nothing but their `undoing` entries directly precedes `kept`. */
function withoutUndosGivenUp(entries: readonly Entry[]): Entry[] {
  const valid: Entry[] = [];
  for (const entry of entries) {
    while (entry.event === "kept" && valid.at(-1)?.event === "undoing") valid.pop();
    valid.push(entry);
  }
  return valid;
}

/** Writes the entries of one run, one append after the other. So on disk they are in the order of their numbers. */
export class Journal {
  private readonly queue = inOrder();
  private waiting: Entry[] = [];
  /** Number of the next entry. */
  private seq = 0;

  private constructor(
    readonly run: string,
    private readonly store: JournalStore,
    private readonly clock: () => Date,
  ) {}

  static async begin(
    store: JournalStore,
    begin: { run: string; owner: string; plan: Plan; number?: number },
    clock: () => Date,
  ): Promise<Journal> {
    const journal = new Journal(begin.run, store, clock);
    const { owner, plan, number } = begin;
    await journal.write([{ event: "begin", format: FORMAT, owner, plan: toStored(plan), number }]);
    return journal;
  }

  static resume(store: JournalStore, run: Run, clock: () => Date): Journal {
    const journal = new Journal(run.id, store, clock);
    journal.seq = (run.entries.at(-1)?.seq ?? -1) + 1;
    return journal;
  }

  /**
   * Keeps entries for the next {@link write}, which writes them together with its own. That is safe for steps that are
   * done: the next step begins only after its intent is written.
   */
  note(events: readonly Event[]): void {
    const at = this.clock().toISOString();
    for (const event of events) this.waiting.push({ ...event, run: this.run, seq: this.seq++, at });
  }

  /** Resolves when these entries, and all that were noted before, are on the disks. */
  write(events: readonly Event[]): Promise<void> {
    this.note(events);
    const entries = this.waiting.splice(0);
    return this.queue(async () => {
      if (entries.length > 0) await this.store.append(entries);
    });
  }
}
