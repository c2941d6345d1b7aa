/** A run is one execution of a plan. `reconstruct.ts` derives its state from the journal's entries. */
import { formatOperation } from "../operation";
import { listSteps, type JsonObject, type Plan, type Step } from "../step";
import type { BeginEntry, Entry, Outcome } from "./entry";

/** One run, as read from its entries. */
export interface Run {
  readonly id: string;
  readonly plan: Plan;
  /** The operator and the process that began the run. See {@link getOperatorName}. */
  readonly owner: string;
  /** When the run began, in ISO 8601. */
  readonly begun: string;
  /** Orders the runs. Not always an integer: see `run-order.ts`. */
  readonly number: number;
  readonly entries: readonly Entry[];
  /** Absent while the run is unfinished. */
  readonly outcome?: Outcome;
  /** The steps that have begun, whether or not they finished, in the order in which they began. */
  readonly begunSteps: readonly Step[];
  /**
   * By step id, the results that count now: those of the steps that are done and not undone, since the run last started
   * over.
   */
  readonly results: ReadonlyMap<string, JsonObject>;
  /** Ids of the steps that the run has passed without completing them, because their hosts were unreachable. */
  readonly deferred: ReadonlySet<string>;
  /** Ids of the steps that count as undone although their hosts were unreachable. */
  readonly deferredUndo: ReadonlySet<string>;
  /**
   * Like {@link results}, but keeps a step's last result after it was undone or the run started over. For undos and
   * reports.
   */
  readonly found: ReadonlyMap<string, JsonObject>;
  /**
   * The run has started over, that is, gone back to its first stage. A step may then appear done only because the earlier
   * attempt has left its files on the host.
   */
  readonly hasStartedOver: boolean;
  /** An undo of the run has begun and has not finished. */
  readonly isUndoing: boolean;
  /** An undo was cancelled because it would have lost data. @default false */
  readonly kept?: boolean;
}

/** Returns a copy of the run in which `replace` has been applied to every step. */
export function mapRunSteps(run: Run, replace: (step: Step) => Step): Run {
  const steps = new Map(listSteps(run.plan).map((step) => [step, replace(step)]));
  const getReplacement = (step: Step) => steps.get(step) ?? replace(step);
  const stages = run.plan.stages.map((stage) => ({ ...stage, steps: stage.steps.map(getReplacement) }));
  return { ...run, plan: { ...run.plan, stages }, begunSteps: run.begunSteps.map(getReplacement) };
}

/** Extracts the operator, such as `ops@laptop`, from a run's owner, which also identifies the process. */
export function getOperatorName(owner: string): string {
  return owner.split(",")[0] ?? owner;
}

/** Describes a run, as in `move to the target, begun 2026-12-22T02:01:02Z by ops@laptop`. */
export function formatRun({ plan, begun, owner }: Pick<Run, "plan" | "begun" | "owner">): string {
  const withoutMilliseconds = begun.replace(/\.\d+/, "");
  return `${formatOperation(plan.operation)}, begun ${withoutMilliseconds} by ${getOperatorName(owner)}`;
}

/**
 * A standby is the first part of a live move, run in advance. Returns the second `begin` entry, which has appended the
 * rest of the move to such a run, if there is one.
 */
export function findContinuation({ entries }: Pick<Run, "entries">): BeginEntry | undefined {
  return entries.filter((entry) => entry.event === "begin")[1];
}
