/**
 * The types with which a kind of step is defined. Begin with {@link StepDefinition}, which a step's author writes, and
 * {@link DefinedStep}, which `step-definer.ts` makes of it.
 *
 * `Params` is what the planner stores in the step, and `Result` is what `apply` returns. `Subject` is what the step acts
 * on, such as `{ server }` or `{ from, to }`.
 */
import type { z } from "zod";
import type { Run } from "../../../engine/journal";
import type {
  Handler,
  HandlerContext,
  Json,
  JsonObject,
  Observation,
  Plan,
  Role,
  Step,
  StepTexts,
} from "../../../engine/step";
import type { Host } from "../../../host/contract";
import type { Arguments, RuntimeContext } from "./runtime";

/** See {@link Handler} for when each method is called. */
export interface StepDefinition<Params, Result, Subject> {
  /** The name of the kind in plans and journals, such as `zk.tail`. */
  readonly kind: string;
  /** A fixed step id, for a kind that occurs at most once in a plan. */
  readonly id?: string;
  readonly role: Role;
  /** Required for every check that runs before the write pause. */
  readonly preview?: PreviewCheck;
  /** Holds names and facts found during planning, and never a command, path, port, address or secret. @default none */
  readonly params?: z.ZodObject & z.ZodType<Params>;
  /** The schema of the value that `apply` returns for later steps, the report and the rollback. */
  readonly result?: z.ZodType<Result>;
  /** Must be pure. The subject is built from the arguments alone, so observed facts must come from the params. */
  describe(step: Subject & { readonly params: Params; readonly hostName: string }): Description;
  observe(context: StepContext<Params> & Subject): Promise<Observation<NoInfer<Result>>>;
  apply(context: StepContext<Params> & Subject): Promise<NoInfer<Result> | void>;
  undo?(context: StepContext<Params> & Subject): Promise<void>;
  canSkipUndo?(context: StepContext<Params> & Subject, failure: Error): Promise<boolean>;
}

export interface DefinedStep<Params, Result, Subject> extends ResultSource<Result> {
  readonly handler: DefinedHandler;
  /** Creates a step of this kind for a plan. */
  step(subject: Subject, planning: StepOptions<Params>): Step;
  isIn(plan: Pick<Plan, "stages">): boolean;
  /**
   * Returns the params of the plan's first step of this kind, or undefined if there is no such step or its params are
   * invalid.
   */
  findParams(plan: Pick<Plan, "stages">): Params | undefined;
}

/** Rejects, at compile time, an object that JSON cannot store. For example, a zxid must be a string rather than a bigint. */
export type Storable<T> = { readonly [Key in keyof T]: StorableValue<T[Key]> };
type StorableValue<T> = T extends Json | undefined ? T : T extends NotJson ? never : Storable<T>;
type NotJson = bigint | symbol | Buffer | Date | ((...args: never[]) => unknown);

/** The context that a step runs in. The step's scope adds its subject, such as `server`. */
export interface StepContext<Params> extends Omit<HandlerContext<RuntimeContext>, "result" | "sourceTraits"> {
  readonly params: Params;
  /** The host that the step acts on. */
  readonly host: Host;
  /**
   * Returns the result of an earlier step of this run.
   * @param id required if a plan has several steps of that kind
   * @throws Error if that step is not done, which means that the plan is in the wrong order
   */
  result<Result>(source: ResultSource<Result>, id?: string): Result;
  /** Like `result`, but returns undefined if there is no result. */
  resultIfAny<Result>(source: ResultSource<Result>, id?: string): Result | undefined;
}

/** The part of a step definition that is needed to read the step's result. */
export interface ResultSource<Result> {
  readonly kind: string;
  readonly id?: string;
  /** Returns the result of this kind's step in a run. @param id required if the definition has no fixed id */
  findResult(run: Pick<Run, "results"> | undefined, id?: string): Result | undefined;
  /** Validates and returns the result in a journal entry of a step of this kind. */
  parseResult(done: { readonly result: JsonObject }): Result;
  /** Like `parseResult`, but returns undefined for the empty result of a step that was observed as already done. */
  parseResultIfAny(result: JsonObject): Result | undefined;
}

/** The texts that describe a step in a plan. */
export interface Description {
  /** @default the role of the step definition */
  readonly role?: Role;
  /** What the step does, as the operator reads it next to the host's name: `stop (follower)`. */
  readonly action: string;
  /** What the undo does. Absent if this step is not undone, even if its definition has an `undo`. */
  readonly undo?: string;
  /** See {@link Step.brief}. */
  readonly brief?: string;
  /** See {@link Step.verifies}. */
  readonly verifies?: string;
}

/**
 * Defines how the subject of a step, such as a server, is stored in params and resolved again.
 * `Keys` is the schema of the params that identify the subject, such as `{ side }`.
 */
export interface Scope<Keys extends z.ZodRawShape, Subject> {
  readonly keySchema: z.ZodObject<Keys>;
  /** Returns the params that identify the subject. */
  toKeys(subject: Subject): z.output<z.ZodObject<Keys>>;
  /**
   * Finds the subject in the arguments, without contacting a host.
   * @throws MigrationError if the arguments no longer contain the subject
   */
  fromKeys(keys: z.output<z.ZodObject<Keys>>, args: Arguments, host: string): Subject;
  /** The host of a step on this subject, unless the planner names another. */
  defaultHost?(subject: Subject): string | undefined;
  /** Called before a step uses its host. @throws UnknownHost if the host does not belong to the subject */
  checkHost?(subject: Subject, host: string): void;
}

/** How the preview treats a step that checks something before the write pause. */
export interface PreviewCheck {
  /** What is checked, as a noun phrase. The plan lists it under "Checked later" if the preview does not run the step. */
  readonly name: string;
  /**
   * - `always`: the step changes nothing that lasts or that clients notice, and needs no earlier step.
   * - `unlessHostsChange`: like `always`, but the outcome depends on the installation or on earlier steps.
   * - `never`: the step writes something, or needs the results of earlier steps.
   */
  readonly runs: "always" | "unlessHostsChange" | "never";
}

/** The fields of a step that a planner sets. The definition supplies the rest. */
export type StepOptions<Params> = Omit<Step, "id" | "kind" | "host" | "params" | keyof StepTexts> & {
  readonly id?: string;
  readonly host?: string;
  readonly params: Params;
};

/** The fields of a step that are read back from the journal. */
export type StoredStep = Pick<Step, "id" | "host" | "params">;

export interface DefinedHandler extends Handler<RuntimeContext> {
  readonly preview?: PreviewCheck;
  /** @throws MigrationError if the params do not match the schema, or name something that is not in the arguments */
  describe(step: StoredStep, args: Arguments): StepTexts;
  /** Whether a step of this kind could have returned `result`. */
  isResult(result: JsonObject): boolean;
}

/** The context type for a step's helper functions: `StepContextFor<typeof params, { server: Server }>`. */
export type StepContextFor<Params extends z.ZodType, Subject> = StepContext<z.output<Params>> & Subject;
