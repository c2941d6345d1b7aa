/** A handler does the work for one kind of step. The engine calls `observe`, then `apply` unless the step is done, then `observe` again. */
import type { SourceTraits } from "../source-traits";
import type { JsonObject, Step } from "./step";

export interface Handler<Runtime> {
  /** Checks whether the step is done by inspecting the host, never the journal. */
  observe(context: HandlerContext<Runtime>): Promise<Observation>;
  /** Performs the step. The return value is journaled for later steps and for the report. */
  apply(context: HandlerContext<Runtime>): Promise<JsonObject | void>;
  /** Undoes the step. Must also work if the step was only partly applied, or was performed by hand. */
  undo?(context: HandlerContext<Runtime>): Promise<void>;
  /**
   * Whether a failed `undo` may be ignored, for example because the host is permanently gone. Called after all other
   * steps have been undone, so that the handler can check whether the service works without this host.
   * @default never
   */
  canSkipUndo?(context: HandlerContext<Runtime>, failure: Error): Promise<boolean>;
}

/** By the kind of step. */
export type Handlers<Runtime> = Readonly<Record<string, Handler<Runtime>>>;

/**
 * The result of checking on the host whether a step is done.
 * @typeParam Result what the step returns
 */
export interface Observation<Result = JsonObject> {
  readonly done: boolean;
  /** What was found, for messages: `pid 4711 listens on 2181`. */
  readonly found: string;
  /** The file that the step acts on, as `host:path`, if the step located the file on the host. */
  readonly where?: string;
  /** For a step that was already done, the result that `apply` would have returned, read from the host. */
  readonly result?: Result;
}

/** The input of a handler: its step, the results of earlier steps and a progress logger. */
export interface HandlerContext<Runtime> {
  readonly step: Step;
  readonly runtime: Runtime;
  /** Taken from the step's plan. */
  readonly sourceTraits?: SourceTraits;
  /** The run's id, which is part of the names of temporary files and backups. */
  readonly run: string;
  /** True in the `observe` call that directly follows `apply` in the same process. */
  readonly applied: boolean;
  /** Whether the run has gone back to its first stage, after a later step had already run. @default false */
  readonly startedOver?: boolean;
  /** Limits how long a check waits for its condition. @default the step's own timeout */
  readonly maxWaitMs?: number;
  /** Returns the result of an earlier step of this run, and throws if that step has no result. */
  result(stepId: string): JsonObject;
  /** Whether that step has a result. */
  has(stepId: string): boolean;
  /** Sets what the journal records of the step's work if `apply` goes on to fail. Absent outside a run. */
  setPartialResult?(result: JsonObject): void;
  /** Shows a transient progress line to the user. */
  log(line: string): void;
  /** Shows a warning that stays in the output. */
  warn(warning: string): void;
  /** Tells the terminal, the log and the journal that ZooKeeper's writes have stopped or resumed. Absent outside a run. */
  reportWrites?(state: "paused" | "resumed", at: Date): void;
  /** Aborted once the operator has asked to stop. A step that begins the write pause checks it last. @default never */
  readonly cancelled?: AbortSignal;
}
