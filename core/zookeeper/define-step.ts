/**
 * Defines a kind of step. The file of each kind has, in this order: its arguments, the sentence for the reviewer, how
 * it looks at the host, what it does, and how it is undone.
 *
 * One process plans the steps, and another one may carry them out. In between, they are JSON in the journal. This file
 * gives them their types back. So the compiler checks what a step needs, including the results of earlier steps.
 */
import type { Run } from "../engine/journal";
import type {
  Observation,
  Handler,
  Handlers,
  Json,
  JsonObject,
  Plan,
  Step,
  StepContext,
} from "../engine/step";
import { stepsOf } from "../engine/step";
import type { HostAccess, World } from "../transports/contract";

/** An object that JSON can hold. For example, a zxid must be a string and not a bigint. */
type Storable<T> = { readonly [Key in keyof T]: StorableValue<T[Key]> };
type StorableValue<T> = T extends Json | undefined
  ? T
  : T extends bigint | symbol | Buffer | Date | ((...args: never[]) => unknown)
    ? never
    : Storable<T>;

/** What a step works with. */
export interface Work<Args> extends Omit<StepContext<World>, "result"> {
  readonly args: Args;
  /** The machine that is changed. */
  readonly host: HostAccess;
  /**
   * What an earlier step of this run returned.
   * @param id needed if a plan has several steps of that kind
   * @throws Error if that step has not been done: the order of the plan is wrong
   */
  result<Result>(of: Returning<Result>, id?: string): Result;
  /** The same, or undefined if there is no result. */
  resultIfAny<Result>(of: Returning<Result>, id?: string): Result | undefined;
}

/** See {@link Handler} for when each is called. */
interface Definition<Args, Result> {
  /** Its name in plans and journals: `zk.tail`. */
  readonly kind: string;
  /** The id of its step. Only for a kind that a plan has at most once. */
  readonly id?: string;
  observe(work: Work<Args>): Promise<Observation<Result>>;
  apply(work: Work<Args>): Promise<Result | void>;
  undo?(work: Work<Args>): Promise<void>;
  canSkipUndo?(work: Work<Args>, failure: Error): Promise<boolean>;
}

/** The part of a kind of step that is needed to read its result. */
type Returning<Result> = Pick<StepKind<unknown, Result>, "kind" | "id" | "resultIn">;

type Planned<Args> = Omit<Step, "id" | "kind" | "args"> & { readonly id?: string; readonly args: Args };

export interface StepKind<Args, Result> {
  readonly kind: string;
  readonly id?: string;
  readonly handler: Handler<World>;
  /** A step of this kind, for a plan. */
  step(planned: Planned<Args>): Step;
  /** The arguments of the first step of this kind in that plan. */
  argsIn(plan: Pick<Plan, "stages">): Args | undefined;
  /** What its step returned in that run. Only for a kind that has an `id`. */
  resultIn(run: Pick<Run, "results"> | undefined): Result | undefined;
  /** The typed result of a step of this kind, found in the journal by its id. */
  resultOf(done: { readonly result: JsonObject }): Result;
}

/** @typeParam Result what `apply` returns, for later steps, proofs and the rollback */
export function defineStep<Args extends Storable<Args>, Result extends Storable<Result> = JsonObject>(
  definition: Definition<Args, Result>,
): StepKind<Args, Result> {
  const { kind, id, observe, apply, undo, canSkipUndo } = definition;
  return {
    kind,
    id,
    handler: {
      observe: (context) => observe(workOf(context)),
      apply: (context) => apply(workOf(context)),
      undo: undo && ((context) => undo(workOf(context))),
      canSkipUndo: canSkipUndo && ((context, failure) => canSkipUndo(workOf(context), failure)),
    },
    step: ({ args, ...planned }) => ({
      ...planned,
      id: idOf({ kind, id: planned.id ?? id }),
      kind,
      args: args,
    }),
    argsIn: (plan) => stepsOf(plan).find((step) => step.kind === kind)?.args as Args | undefined,
    resultIn: (run) => run?.results.get(idOf({ kind, id })) as Result | undefined,
    resultOf: ({ result }) => result as Result,
  };
}

export function handlersOf(kinds: readonly { kind: string; handler: Handler<World> }[]): Handlers<World> {
  return Object.fromEntries(kinds.map(({ kind, handler }) => [kind, handler]));
}

/**
 * Looks at a step that leaves nothing to see on its host. It counts as done only if this process has just applied it.
 */
export function runsOnce(done: string, notYet: string) {
  return async ({ applied }: { readonly applied: boolean }): Promise<Observation<never>> => ({
    done: applied,
    found: applied ? done : notYet,
  });
}

function workOf<Args>(context: StepContext<World>): Work<Args> {
  const { step, world, has, result } = context;
  const resultIfAny = <Result>(of: Returning<Result>, id = idOf(of)) =>
    has(id) ? (result(id) as Result) : undefined;
  return {
    ...context,
    args: step.args as Args,
    // A getter, because a step on the machine that runs Pulumi has no host to connect to.
    get host() {
      return world.host(step.host);
    },
    result: (of, id = idOf(of)) => result(id) as ReturnType<typeof of.resultIn> & {},
    resultIfAny,
  };
}

function idOf({ kind, id }: { readonly kind: string; readonly id?: string }): string {
  if (id !== undefined) return id;
  throw new Error(`steps of kind "${kind}" have no id of their own: name the one that is meant`);
}
