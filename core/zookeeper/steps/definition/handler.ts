/**
 * Creates the handler through which the engine runs one kind of step.
 *
 * The engine knows a step and the results of earlier steps only as JSON. The methods of a step's definition expect more: typed
 * params, the subject that the step acts on (such as `{ server }`), its host, and typed results. So the handler converts the
 * engine's context before each call.
 */
import type { z } from "zod";
import { omitUndefined } from "../../../engine/json";
import type { HandlerContext, JsonObject, StepTexts } from "../../../engine/step";
import { applySourceTraits } from "./arguments";
import type { Arguments, RuntimeContext } from "./runtime";
import type {
  DefinedHandler,
  ResultSource,
  Scope,
  StepContext,
  StepDefinition,
  Storable,
  StoredStep,
} from "./step-types";
import { isEmptyResult, requireStepId } from "./stored-values";

type EngineContext = HandlerContext<RuntimeContext>;

/** @param decodeStep validates a stored step, and returns its subject and params in one object */
export function createHandler<Params, Result extends Storable<Result>, Subject extends object>(
  definition: StepDefinition<Params, Result, Subject>,
  decodeStep: (step: StoredStep, args: Arguments) => Subject & { readonly params: Params },
  scope: Pick<Scope<z.ZodRawShape, Subject>, "checkHost">,
): Omit<DefinedHandler, "stored"> {
  const { observe, apply, undo, canSkipUndo } = definition;

  function toStepContext(context: EngineContext): StepContext<Params> & Subject {
    // The plan records settings of the source that no argument declares, such as its version. The step must see them too.
    const runtime = applySourceTraits(context.runtime, context.sourceTraits);
    const subjectAndParams = decodeStep(context.step, runtime);
    const commonContext = {
      ...context,
      runtime,
      ...createResultReaders(context),
      // A getter, because a step on the machine that runs Pulumi has no host to connect to.
      get host() {
        scope.checkHost?.(subjectAndParams, context.step.host);
        return runtime.host(context.step.host);
      },
    };
    // A spread would call the getter `host`, whereas `Object.assign` leaves it in place.
    return Object.assign(commonContext, subjectAndParams);
  }

  return {
    preview: definition.preview,
    describe: (step, args) => buildStepTexts(definition, decodeStep(step, args), step.host),
    isResult: (result) => isPossibleResult(definition.result, result),
    observe: async (context) => observe(toStepContext(context)),
    apply: async (context) => apply(toStepContext(context)),
    undo: undo && (async (context) => undo(toStepContext(context))),
    canSkipUndo: canSkipUndo && (async (context, failure) => canSkipUndo(toStepContext(context), failure)),
  };
}

/**
 * Creates the functions with which a step reads the typed result of an earlier step, as in `result(seed)`. Their first argument
 * is the kind of the earlier step, which knows the schema of its result. The id defaults to the fixed id of that kind.
 */
function createResultReaders(context: EngineContext): Pick<StepContext<unknown>, "result" | "resultIfAny"> {
  const { has: isDone, result: readJson } = context;
  return {
    result<Result>(kind: ResultSource<Result>, id = requireStepId(kind)) {
      return kind.parseResult({ result: readJson(id) });
    },
    resultIfAny<Result>(kind: ResultSource<Result>, id = requireStepId(kind)) {
      if (!isDone(id)) return undefined;
      return kind.parseResultIfAny(readJson(id));
    },
  };
}

/** Asks the definition for the texts that describe a step in a plan. */
export function buildStepTexts<Params, Result, Subject>(
  definition: StepDefinition<Params, Result, Subject>,
  subjectAndParams: Subject & { readonly params: Params },
  hostName: string,
): StepTexts {
  const { action, ...texts } = definition.describe({ ...subjectAndParams, hostName });
  return { role: definition.role, description: action, ...omitUndefined(texts) };
}

/** Whether a step whose definition has this schema could have left this result in the journal. */
function isPossibleResult(schema: z.ZodType | undefined, result: JsonObject): boolean {
  // A step that was observed as already done was never applied, and has an empty result whatever its schema says.
  if (isEmptyResult(result)) return true;
  // A definition without a schema makes no promise about its result.
  if (!schema) return true;
  return schema.safeParse(result).success;
}
