/**
 * Defines a kind of step: its params, its description in the plan, and how it is observed, applied and undone.
 *
 * One process plans the steps, and another may run them. In between they are stored as JSON in a journal, which root on
 * any host can write. Params therefore hold only names, which are resolved against the current arguments on every use,
 * and params and results are validated against their schemas when they are read.
 */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import { omitUndefined } from "../../../engine/json";
import {
  listSteps,
  LOCAL_HOST,
  type Handler,
  type HandlerContext,
  type Json,
  type JsonObject,
  type Observation,
  type Plan,
  type Role,
  type Step,
  type StepTexts,
} from "../../../engine/step";
import type { Host } from "../../../host/contract";
import type { Ensemble, EnsemblePair, Server } from "../../server/ensemble";
import { applySourceTraits } from "./arguments";
import type { Arguments, RuntimeContext } from "./runtime";

/** An object that can be stored as JSON. For example, a zxid must be a string rather than a bigint. */
type Storable<T> = { readonly [Key in keyof T]: StorableValue<T[Key]> };
type StorableValue<T> = T extends Json | undefined
  ? T
  : T extends bigint | symbol | Buffer | Date | ((...args: never[]) => unknown)
    ? never
    : Storable<T>;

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
interface ResultSource<Result> {
  readonly kind: string;
  readonly id?: string;
  /** Returns the result of this kind's step in a run. @param id required if the definition has no fixed id */
  findResult(run: Pick<Run, "results"> | undefined, id?: string): Result | undefined;
  /** Validates and returns the result in a journal entry of a step of this kind. */
  parseResult(done: { readonly result: JsonObject }): Result;
}

/** The name of a host, a consumer or the like, in a step's params. */
export const nameParam = z.string().regex(/^[A-Za-z0-9][\w.-]*$/);
/** A zxid or session id in decimal, since JSON has no bigint. */
export const zxidParam = z.string().regex(/^-?\d+$/);
export const sideParam = z.enum(["source", "target"]);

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

/** Defines how the subject of a step, such as a server, is stored in params and resolved again. */
interface Scope<Names extends z.ZodRawShape, Subject> {
  readonly names: z.ZodObject<Names>;
  name(subject: Subject): z.output<z.ZodObject<Names>>;
  /** The default host of a step on this subject. */
  host?(subject: Subject): string | undefined;
  /**
   * Resolves the subject without contacting a host.
   * @throws MigrationError if the arguments no longer contain the subject
   */
  find(names: z.output<z.ZodObject<Names>>, args: Arguments, host: string): Subject;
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

/** The fields of a step that a planner sets. The definition supplies the rest. */
type StepOptions<Params> = Omit<Step, "id" | "kind" | "host" | "params" | keyof StepTexts> & {
  readonly id?: string;
  readonly host?: string;
  readonly params: Params;
};

/** The fields of a step that are read back from the journal. */
type StoredStep = Pick<Step, "id" | "host" | "params">;

export interface DefinedHandler extends Handler<RuntimeContext> {
  readonly preview?: PreviewCheck;
  /** @throws MigrationError if the params do not match the schema, or name something that is not in the arguments */
  describe(step: StoredStep, args: Arguments): StepTexts;
  /** Whether a step of this kind could have returned `result`. */
  isResult(result: JsonObject): boolean;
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

/** The context type for a step's helper functions: `StepContextFor<typeof params, { server: Server }>`. */
export type StepContextFor<Params extends z.ZodType, Subject> = StepContext<z.output<Params>> & Subject;

/** Creates a function, such as {@link defineServerStep}, that defines steps for one type of subject. */
export function createStepDefiner<Names extends z.ZodRawShape, Subject extends object>(
  scope: Scope<Names, Subject>,
) {
  return <
    Params extends Storable<Params> = Record<string, never>,
    Result extends Storable<Result> = JsonObject,
  >(
    definition: StepDefinition<Params, Result, Subject>,
  ): DefinedStep<Params, Result, Subject> => {
    const { kind, id, role, observe, apply, undo, canSkipUndo } = definition;
    const schema = (definition.params ?? z.object({})) as z.ZodObject & z.ZodType<Params>;
    const all = z.strictObject({ ...scope.names.shape, ...schema.shape });
    const resolveStoredStep = (step: StoredStep, args: Arguments) => {
      const stored = parseJournalValue(all, step.params, `the params of ${JSON.stringify(step.id)}`);
      const subject = scope.find(scope.names.parse(stored), args, step.host);
      return { ...subject, params: schema.parse(stored) as Params };
    };
    const buildStepTexts = (step: Subject & { readonly params: Params }, hostName: string): StepTexts => {
      const { action, ...texts } = definition.describe({ ...step, hostName });
      return { role, description: action, ...omitUndefined(texts) };
    };
    // `Object.assign` is used instead of a spread, so that `host` stays a getter.
    const buildContext = (context: HandlerContext<RuntimeContext>) => {
      const runtime = applySourceTraits(context.runtime, context.sourceTraits);
      const found = resolveStoredStep(context.step, runtime);
      const checkHost = () => scope.checkHost?.(found, context.step.host);
      return Object.assign(buildCommonContext({ ...context, runtime }, checkHost), found);
    };
    const parseResult = ({ result }: { readonly result: JsonObject }) =>
      definition.result
        ? parseJournalValue(definition.result, result, `a result of ${kind}`)
        : (result as Result);
    const findFirstStep = (plan: Pick<Plan, "stages">) => listSteps(plan).find((step) => step.kind === kind);
    return {
      kind,
      id,
      handler: {
        preview: definition.preview,
        describe: (step, args) => buildStepTexts(resolveStoredStep(step, args), step.host),
        isResult: (result) => isEmpty(result) || !definition.result?.safeParse(result).error,
        observe: async (context) => observe(buildContext(context)),
        apply: async (context) => apply(buildContext(context)),
        undo: undo && (async (context) => undo(buildContext(context))),
        canSkipUndo: canSkipUndo && (async (context, failure) => canSkipUndo(buildContext(context), failure)),
      },
      step(subject, { params, host = scope.host?.(subject) ?? LOCAL_HOST, ...flags }) {
        return {
          ...flags,
          id: requireStepId({ kind, id: flags.id ?? id }),
          kind,
          host,
          // Invalid params fail here, during planning, rather than when the journal is read back.
          params: omitUndefined(all.parse({ ...scope.name(subject), ...params })) as JsonObject,
          ...buildStepTexts({ ...subject, params }, host),
        };
      },
      isIn: (plan) => findFirstStep(plan) !== undefined,
      findParams: (plan) => schema.safeParse(findFirstStep(plan)?.params).data,
      findResult(run, stepId = requireStepId({ kind, id })) {
        const result = run?.results.get(stepId);
        const isNone = result && isEmpty(result) && definition.result?.safeParse(result).error;
        return result && !isNone ? parseResult({ result }) : undefined;
      },
      parseResult,
    };
  };
}

/** Defines a step on one server. `side` is added to the params, and the step's host identifies the server. */
export const defineServerStep = createStepDefiner({
  names: z.object({ side: sideParam }),
  name: ({ server }: { readonly server: Server }) => ({ side: server.ensemble.side }),
  host: ({ server }) => server.name,
  find: ({ side }, args, host) => ({ server: args.ensemble(side).server(host) }),
});

/**
 * Defines a step on one ensemble. `side` is added to the params, and the host defaults to the ensemble's first server.
 */
export const defineEnsembleStep = createStepDefiner({
  names: z.object({ side: sideParam }),
  name: ({ ensemble }: { readonly ensemble: Ensemble }) => ({ side: ensemble.side }),
  host: ({ ensemble }) => ensemble.servers[0]?.name,
  find: ({ side }, args) => ({ ensemble: args.ensemble(side) }),
});

/**
 * Defines a step on both ensembles. `to` is added to the params, and the host defaults to the destination's first
 * server.
 */
export const defineMoveStep = createStepDefiner({
  names: z.object({ to: sideParam }),
  name: ({ to }: EnsemblePair) => ({ to: to.side }),
  host: ({ to }) => to.servers[0]?.name,
  find: ({ to }, args) => ({
    from: args.ensemble(to === "target" ? "source" : "target"),
    to: args.ensemble(to),
  }),
});

function parseJournalValue<Value>(schema: z.ZodType<Value>, stored: unknown, what: string): Value {
  const { data, error } = schema.safeParse(stored);
  if (!error) return data;
  const fields = error.issues.flatMap((issue) =>
    issue.code === "unrecognized_keys" ? issue.keys : issue.path.join("."),
  );
  throw new MigrationError(
    "journal-entry-invalid",
    `the journal has an entry that this release would not write, so it may have been tampered with. In ${what}, these fields are invalid: ${JSON.stringify(fields)}. ` +
      "Compare journal.jsonl below /var/lib/pulumi-zookeeper on all hosts, and remove the forged lines (SECURITY.md). Then run the same command again.",
  );
}

/** Whether a result has no fields, which is the case for a step that was observed as already done. */
function isEmpty(result: JsonObject): boolean {
  return Object.keys(result).length === 0;
}

export function indexHandlersByKind(
  kinds: readonly { kind: string; handler: DefinedHandler }[],
): Readonly<Record<string, DefinedHandler>> {
  return Object.fromEntries(kinds.map(({ kind, handler }) => [kind, handler]));
}

/**
 * Creates the `observe` of a step that leaves no trace on its host. Such a step counts as done only right after this
 * process has applied it, so a resumed run applies it again.
 */
export function createAlwaysApplyObserver(done: string, notYet: string) {
  return async ({ applied }: { readonly applied: boolean }): Promise<Observation<never>> => ({
    done: applied,
    found: applied ? done : notYet,
  });
}

/**
 * Whether the step has not been applied yet. An idempotent step can then skip its observation, which shortens the write
 * pause.
 */
export function isAboutToApply({
  applied,
  has,
  step,
}: Pick<StepContext<unknown>, "applied" | "has" | "step">): boolean {
  return !applied && !has(step.id);
}

export const NOT_APPLIED_YET: Observation<never> = { done: false, found: "not run by this process" };

function buildCommonContext(
  context: HandlerContext<RuntimeContext>,
  checkHost: () => void,
): Omit<StepContext<never>, "params"> {
  const { step, runtime, has, result } = context;
  const resultIfAny = <Result>(source: ResultSource<Result>, id = requireStepId(source)) =>
    has(id) ? source.findResult({ results: new Map([[id, result(id)]]) }, id) : undefined;
  return {
    ...context,
    // A getter, because a step on the machine that runs Pulumi has no host to connect to.
    get host() {
      checkHost();
      return runtime.host(step.host);
    },
    result: (source, id = requireStepId(source)) => source.parseResult({ result: result(id) }),
    resultIfAny,
  };
}

function requireStepId({ kind, id }: { readonly kind: string; readonly id?: string }): string {
  if (id !== undefined) return id;
  throw new Error(`steps of kind "${kind}" have no id of their own: name the one that is meant`);
}
