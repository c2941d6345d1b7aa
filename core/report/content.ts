/** The content of a report, as data. `model.ts` builds it, `page/` renders it, and it is also written as JSON next to the page. */
import type { Interval } from "../engine/interval";
import type { Phase } from "../engine/step";
import type { Pause } from "../engine/timeline";

export interface NamedInterval extends Interval {
  readonly name: string;
}

/** How a step ended. */
export type StepState = "done" | "failed" | "deferred" | "undone" | "not finished" | "not begun";

export interface ReportedStep {
  /**
   * The step's number on the plan's page, which the same step on several hosts shares. Absent for work that the page
   * does not list: a standby's steps, maintenance, repairs, and repointings that were planned again.
   */
  readonly number?: number;
  readonly phase: Phase;
  readonly kind: string;
  readonly host: string;
  readonly description: string;
  readonly state: StepState;
  /** What was found on the host after the step, or why it failed. */
  readonly found?: string;
  readonly took?: Interval;
}

/** A step that has verified something, with its evidence. */
export interface Verification {
  readonly host: string;
  /** What the step has verified. See `Step.verifies`. */
  readonly shows: string;
  readonly description: string;
  readonly found: string;
  readonly at: string;
  /** What was compared, by name. */
  readonly compared: Readonly<Record<string, string>>;
}

export interface ReportedRun {
  readonly title: string;
  readonly operation: string;
  readonly owner: string;
  readonly begun: string;
  readonly outcome: "done" | "undone" | "not finished";
  /** Phases of the plan, and "undo" if the run was undone. */
  readonly phases: readonly NamedInterval[];
  readonly steps: readonly ReportedStep[];
  /** The reason for each time that the run had to begin again, because a finished step was found reverted on a host. */
  readonly restarted: readonly string[];
}

/** A named value, for a list of facts. */
export type Row = readonly [name: string, value: string];

export interface Diff {
  readonly where: string;
  /** The lines of a unified diff, with secrets masked. */
  readonly lines: readonly string[];
}

/** The part of a report that the journal does not have, and that the caller supplies. */
export interface ReportContext {
  /** Name of the migration on the hosts: `migration-0123456789ab`. */
  readonly migration: string;
  /** From the arguments: source, target, versions, strategy. */
  readonly facts: readonly Row[];
  /** Risks that the user has accepted, as sentences. */
  readonly accepted: readonly string[];
  readonly onCall: readonly Row[];
  /** The consumers' names, in the order in which the plan lists their repointings. */
  readonly consumers: readonly string[];
  /** The error that the operation ended with. */
  readonly error?: string;
  /** The steps of a rollback, as numbered lines. */
  readonly rollback: readonly string[];
  /** A sentence on how long a rollback remains possible. */
  readonly rollbackUntil: string;
  /** Which addresses are forwarded, and what the operator does next. */
  readonly outlook: readonly Row[];
  /** ISO 8601. */
  readonly written: string;
}

export interface Report extends ReportContext {
  readonly title: string;
  readonly outcome: "done" | "undone" | "not finished";
  /** From the first journal entry to the last. */
  readonly whole: Interval;
  /** The longest time for which ZooKeeper or a consumer could not write. Absent if writes were not paused. */
  readonly writePause?: Pause;
  /** Who could not write, and when. */
  readonly pauses: readonly Pause[];
  /** For how long the user's commands kept the jobs of each consumer stopped. Other clients could write, except during `pauses`. */
  readonly stoppedJobs: readonly Pause[];
  /** Interruptions that are not write pauses, such as `pegasus: no meta server led for 2.3 s`. */
  readonly pauseSummaries: readonly string[];
  /** What was found on the hosts when the plans were made. */
  readonly found: readonly Row[];
  readonly runs: readonly ReportedRun[];
  readonly verifications: readonly Verification[];
  readonly diffs: readonly Diff[];
  /** Earlier runs, one line each. */
  readonly before: readonly string[];
}
