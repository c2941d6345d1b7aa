/**
 * Defines a kind of step: its params, its words for the reviewer, how it observes the host, what it does, and how it is
 * undone.
 *
 * One process plans the steps, and another one may carry them out. In between, they are JSON in a journal, which root on
 * any host can write. So params only name things. What they name is found in the current arguments each time, and params
 * and results are checked against their schemas when they are read.
 */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import type {
  Observation,
  Handler,
  Json,
  JsonObject,
  Plan,
  Role,
  Step,
  HandlerContext,
  Texts,
} from "../../../engine/step";
import { stepsOf } from "../../../engine/step";
import type { Host } from "../../../host/contract";
import type { Arguments, RuntimeContext } from "./runtime";
import type { Ensemble, Server, FromTo } from "../../server/ensemble";

/** An object that JSON can hold. For example, a zxid must be a string and not a bigint. */
type Storable<T> = { readonly [Key in keyof T]: StorableValue<T[Key]> };
type StorableValue<T> = T extends Json | undefined
  ? T
  : T extends bigint | symbol | Buffer | Date | ((...args: never[]) => unknown)
    ? never
    : Storable<T>;

/** What a step works with. Its kind adds what it is about, such as `server`. */
export interface StepContext<Params> extends Omit<HandlerContext<RuntimeContext>, "result"> {
  readonly params: Params;
  /** The machine that is changed. */
  readonly host: Host;
  /**
   * What an earlier step of this run returned.
   * @param id needed if a plan has several steps of that kind
   * @throws Error if that step has not been done: the order of the plan is wrong
   */
  result<Result>(of: Returning<Result>, id?: string): Result;
  /** The same, or undefined if there is no result. */
  resultIfAny<Result>(of: Returning<Result>, id?: string): Result | undefined;
}

/** The part of a kind of step that is needed to read its result. */
interface Returning<Result> {
  readonly kind: string;
  readonly id?: string;
  /** What its step returned in that run. @param id needed if the kind has none */
  resultIn(run: Pick<Run, "results"> | undefined, id?: string): Result | undefined;
  /** The typed result of a step of this kind, found in the journal by its id. */
  resultOf(done: { readonly result: JsonObject }): Result;
}

/** The name of a host, a consumer or the like, in a step's params. */
export const nameParam = z.string().regex(/^[A-Za-z0-9][\w.-]*$/);
/** The id of another step. It is only looked up. */
export const stepIdParam = z.string().regex(/^[\w .-]+$/);
/** In decimal, since JSON has no bigint. */
export const zxidParam = z.string().regex(/^-?\d+$/);
export const versionParam = z.string().regex(/^\d+\.\d+\.\d+[\w.+-]*$/);
export const sideParam = z.enum(["source", "target"]);

/** A step in words. */
export interface Description {
  /** @default that of its kind */
  readonly role?: Role;
  /** For the reviewer, without the host: `stop (follower)`. */
  readonly action: string;
  /** Absent if this step is not undone, even if its kind has an `undo`. */
  readonly undo?: string;
  /** See {@link Step.brief}. */
  readonly brief?: string;
  /** See {@link Step.verifies}. */
  readonly verifies?: string;
}

/** What some kinds of steps are about, such as a server: how params name it, and how it is found again. */
interface Scope<Names extends z.ZodRawShape, Subject> {
  readonly names: z.ZodObject<Names>;
  name(subject: Subject): z.output<z.ZodObject<Names>>;
  /** The host of a step that names none. */
  host?(subject: Subject): string | undefined;
  /** Asks no host. @throws MigrationError if the arguments no longer have it */
  find(names: z.output<z.ZodObject<Names>>, args: Arguments, host: string): Subject;
  /** Called before a step uses its host. @throws UnknownHost if that is not one of the subject's */
  checkHost?(subject: Subject, host: string): void;
}

/** How the preview treats a step that checks something before the write pause. */
export interface PreviewCheck {
  /** What is checked, as a noun phrase. The preview lists it under "Left to up" if it does not run the step. */
  readonly name: string;
  /**
   * - `always`: the step changes nothing that lasts or that clients notice, and needs no earlier step.
   * - `unlessHostsChange`: the same, but its outcome depends on the installation or on earlier steps.
   * - `never`: the step writes something, or needs what earlier steps produce.
   */
  readonly runs: "always" | "unlessHostsChange" | "never";
}

/** See {@link Handler} for when each is called. */
export interface StepDefinition<Params, Result, Subject> {
  /** Its name in plans and journals: `zk.tail`. */
  readonly kind: string;
  /** The id of its step. Only for a kind that a plan has at most once. */
  readonly id?: string;
  readonly role: Role;
  /** Required for a check that a plan has before the write pause. */
  readonly preview?: PreviewCheck;
  /** Names, and facts that were found when planning. Never a command, a path, a port, an address or a secret. */
  readonly params: z.ZodObject & z.ZodType<Params>;
  /** What `apply` returns, for later steps, the report and the rollback. */
  readonly result?: z.ZodType<Result>;
  /** Pure. The subject is made from the arguments alone, so facts must come from the params. */
  describe(step: Subject & { readonly params: Params; readonly hostName: string }): Description;
  observe(context: StepContext<Params> & Subject): Promise<Observation<NoInfer<Result>>>;
  apply(context: StepContext<Params> & Subject): Promise<NoInfer<Result> | void>;
  undo?(context: StepContext<Params> & Subject): Promise<void>;
  canSkipUndo?(context: StepContext<Params> & Subject, failure: Error): Promise<boolean>;
  canResumeWithoutHost?(context: StepContext<Params> & Subject): Promise<boolean>;
}

/** What a planner decides. The rest of a step follows from its kind. */
type Planning<Params> = Omit<Step, "id" | "kind" | "host" | "params" | keyof Texts> & {
  readonly id?: string;
  readonly host?: string;
  readonly params: Params;
};

/** A step as a journal needs to have it. */
type Stored = Pick<Step, "id" | "host" | "params">;

export interface DefinedHandler extends Handler<RuntimeContext> {
  readonly preview?: PreviewCheck;
  /** @throws MigrationError if the params do not fit the kind, or name what the arguments do not have */
  describe(step: Stored, args: Arguments): Texts;
  /** Whether a step of this kind could have returned that. */
  isResult(result: JsonObject): boolean;
}

export interface DefinedStep<Params, Result, Subject> extends Returning<Result> {
  readonly handler: DefinedHandler;
  /** A step of this kind, for a plan. */
  step(subject: Subject, planning: Planning<Params>): Step;
  isIn(plan: Pick<Plan, "stages">): boolean;
  /** The params of its first step in that plan. Undefined if there is none, or if they do not fit the kind. */
  paramsIn(plan: Pick<Plan, "stages">): Params | undefined;
}

/** The context of a kind's steps, for its helpers: `ContextOf<typeof params, { server: Server }>`. */
export type ContextOf<Params extends z.ZodType, Subject> = StepContext<z.output<Params>> & Subject;

/** Makes the function that defines kinds of steps about one sort of thing, such as {@link defineServerStep}. */
export function stepDefiner<Names extends z.ZodRawShape, Subject extends object>(
  scope: Scope<Names, Subject>,
) {
  return <Params extends Storable<Params>, Result extends Storable<Result> = JsonObject>(
    definition: StepDefinition<Params, Result, Subject>,
  ): DefinedStep<Params, Result, Subject> => {
    const { kind, id, role, observe, apply, undo, canSkipUndo, canResumeWithoutHost } = definition;
    const all = z.strictObject({ ...scope.names.shape, ...definition.params.shape });
    const read = (step: Stored, args: Arguments) => {
      const stored = parse(all, step.params, `the params of ${JSON.stringify(step.id)}`);
      const subject = scope.find(scope.names.parse(stored), args, step.host);
      return { ...subject, params: definition.params.parse(stored) as Params };
    };
    const textsOf = (step: Subject & { readonly params: Params }, hostName: string): Texts => {
      const { action, undo: undoes, brief, verifies, ...own } = definition.describe({ ...step, hostName });
      return {
        role: own.role ?? role,
        description: action,
        ...defined({ undo: undoes, brief, verifies: verifies }),
      };
    };
    // Assigned and not spread, so that `host` stays a getter.
    const contextOf = (context: HandlerContext<RuntimeContext>) => {
      const found = read(context.step, context.runtime);
      const checkHost = () => scope.checkHost?.(found, context.step.host);
      return Object.assign(commonContext(context, checkHost), found);
    };
    const resultOf = ({ result }: { readonly result: JsonObject }) =>
      definition.result ? parse(definition.result, result, `a result of ${kind}`) : (result as Result);
    const firstIn = (plan: Pick<Plan, "stages">) => stepsOf(plan).find((step) => step.kind === kind);
    return {
      kind,
      id,
      handler: {
        preview: definition.preview,
        describe: (step, args) => textsOf(read(step, args), step.host),
        isResult: (result) => isEmpty(result) || !definition.result?.safeParse(result).error,
        observe: async (context) => observe(contextOf(context)),
        apply: async (context) => apply(contextOf(context)),
        undo: undo && (async (context) => undo(contextOf(context))),
        canSkipUndo: canSkipUndo && (async (context, failure) => canSkipUndo(contextOf(context), failure)),
        canResumeWithoutHost:
          canResumeWithoutHost && (async (context) => canResumeWithoutHost(contextOf(context))),
      },
      step(subject, { params, host = scope.host?.(subject) ?? "ops", ...flags }) {
        return {
          ...flags,
          id: idOf({ kind, id: flags.id ?? id }),
          kind,
          host,
          // What could not be read again fails here, before anything is changed.
          params: defined(all.parse({ ...scope.name(subject), ...params })) as JsonObject,
          ...textsOf({ ...subject, params }, host),
        };
      },
      isIn: (plan) => firstIn(plan) !== undefined,
      paramsIn: (plan) => definition.params.safeParse(firstIn(plan)?.params).data,
      resultIn(run, stepId = idOf({ kind, id })) {
        const result = run?.results.get(stepId);
        const isNone = result && isEmpty(result) && definition.result?.safeParse(result).error;
        return result && !isNone ? resultOf({ result }) : undefined;
      },
      resultOf,
    };
  };
}

/** For a step on one server. Its params get `side`, and its host says which server. */
export const defineServerStep = stepDefiner({
  names: z.object({ side: sideParam }),
  name: ({ server }: { readonly server: Server }) => ({ side: server.ensemble.side }),
  host: ({ server }) => server.name,
  find: ({ side }, args, host) => ({ server: args.ensemble(side).server(host) }),
});

/** For a step about one ensemble. Its params get `side`. It is shown under the first server, unless it names a host. */
export const defineEnsembleStep = stepDefiner({
  names: z.object({ side: sideParam }),
  name: ({ ensemble }: { readonly ensemble: Ensemble }) => ({ side: ensemble.side }),
  host: ({ ensemble }) => ensemble.servers[0]?.name,
  find: ({ side }, args) => ({ ensemble: args.ensemble(side) }),
});

/** For a step about both ensembles. Its params get `to`. It is shown under the first server there, unless it names a host. */
export const defineMoveStep = stepDefiner({
  names: z.object({ to: sideParam }),
  name: ({ to }: FromTo) => ({ to: to.side }),
  host: ({ to }) => to.servers[0]?.name,
  find: ({ to }, args) => ({
    from: args.ensemble(to === "target" ? "source" : "target"),
    to: args.ensemble(to),
  }),
});

function parse<Value>(schema: z.ZodType<Value>, stored: unknown, what: string): Value {
  const { data, error } = schema.safeParse(stored);
  if (!error) return data;
  const fields = error.issues.flatMap((one) =>
    one.code === "unrecognized_keys" ? one.keys : one.path.join("."),
  );
  throw new MigrationError(
    "journal-entry-invalid",
    `the journal has ${what} with ${JSON.stringify(fields)} unlike what this release writes. ` +
      "Compare the journal on all hosts, and remove the forged lines (SECURITY.md).",
  );
}

/** A step that was found done may have no result. */
function isEmpty(result: JsonObject): boolean {
  return Object.keys(result).length === 0;
}

function defined<Some extends object>(object: Some): Partial<Some> {
  return Object.fromEntries(
    Object.entries(object).filter(([, value]) => value !== undefined),
  ) as Partial<Some>;
}

export function handlersOf(
  kinds: readonly { kind: string; handler: DefinedHandler }[],
): Readonly<Record<string, DefinedHandler>> {
  return Object.fromEntries(kinds.map(({ kind, handler }) => [kind, handler]));
}

/**
 * Observes a step that leaves nothing to see on its host. It counts as done only if this process has just applied it.
 */
export function runsOnce(done: string, notYet: string) {
  return async ({ applied }: { readonly applied: boolean }): Promise<Observation<never>> => ({
    done: applied,
    found: applied ? done : notYet,
  });
}

/** Whether the step is about to be applied. One that may be applied twice needs no look then, while clients wait. */
export function isAhead({
  applied,
  has,
  step,
}: Pick<StepContext<unknown>, "applied" | "has" | "step">): boolean {
  return !applied && !has(step.id);
}

export const NOT_YET: Observation<never> = { done: false, found: "not run by this process" };

function commonContext(
  context: HandlerContext<RuntimeContext>,
  checkHost: () => void,
): Omit<StepContext<never>, "params"> {
  const { step, runtime, has, result } = context;
  const resultIfAny = <Result>(of: Returning<Result>, id = idOf(of)) =>
    has(id) ? of.resultIn({ results: new Map([[id, result(id)]]) }, id) : undefined;
  return {
    ...context,
    // A getter, because a step on the machine that runs Pulumi has no host to connect to.
    get host() {
      checkHost();
      return runtime.host(step.host);
    },
    result: (of, id = idOf(of)) => of.resultOf({ result: result(id) }),
    resultIfAny,
  };
}

function idOf({ kind, id }: { readonly kind: string; readonly id?: string }): string {
  if (id !== undefined) return id;
  throw new Error(`steps of kind "${kind}" have no id of their own: name the one that is meant`);
}
