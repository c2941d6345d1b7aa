/**
 * The mechanism behind `defineServerStep` and its siblings (`define-step.ts`): turns the definition of a kind of step into
 * an object that creates such steps for a plan, runs them, and reads their results.
 *
 * The type parameters have the same meaning throughout. The examples are from the step that starts a server:
 *
 * | type      | meaning                                          | example              |
 * | --------- | ------------------------------------------------ | -------------------- |
 * | `Subject` | what the step acts on                            | `{ server }`         |
 * | `Keys`    | the schema of the names that stand for a subject | `{ side: "target" }` |
 * | `Params`  | the step's own params, which the planner chooses | `{ opens: true }`    |
 * | `Result`  | what `apply` returns                             | `{}`                 |
 *
 * A `Scope` converts between a subject and its keys. `Storable` makes the compiler reject what JSON cannot hold.
 */
import type { z } from "zod";
import { listSteps, LOCAL_HOST, type JsonObject, type Plan, type Step } from "../../../engine/step";
import { buildStepTexts, createHandler } from "./handler";
import { ParamsCodec } from "./params-codec";
import type { DefinedStep, Scope, StepDefinition, StepOptions, Storable } from "./step-types";
import { createResultSource, requireStepId } from "./stored-values";

/** Returns {@link defineStep} for one type of subject, so that a step's author passes only the definition. */
export function createStepDefiner<Keys extends z.ZodRawShape, Subject extends object>(
  scope: Scope<Keys, Subject>,
) {
  return function defineStepInScope<
    Params extends Storable<Params> = Record<string, never>,
    Result extends Storable<Result> = JsonObject,
  >(definition: StepDefinition<Params, Result, Subject>): DefinedStep<Params, Result, Subject> {
    return defineStep(scope, definition);
  };
}

function defineStep<
  Keys extends z.ZodRawShape,
  Subject extends object,
  Params,
  Result extends Storable<Result>,
>(
  scope: Scope<Keys, Subject>,
  definition: StepDefinition<Params, Result, Subject>,
): DefinedStep<Params, Result, Subject> {
  const { kind } = definition;
  const codec = new ParamsCodec<Keys, Subject, Params>(scope, definition.params);

  function createStep(subject: Subject, options: StepOptions<Params>): Step {
    // The fields for the engine, such as `lasting` and `pointOfNoReturn`, are copied into the step as they are.
    const { params, host: chosenHost, ...engineFields } = options;
    const host = chosenHost ?? scope.defaultHost?.(subject) ?? LOCAL_HOST;
    return {
      ...engineFields,
      id: requireStepId({ kind, id: options.id ?? definition.id }),
      kind,
      host,
      params: codec.encode(subject, params),
      ...buildStepTexts(definition, { ...subject, params }, host),
    };
  }

  function findFirstStep(plan: Pick<Plan, "stages">): Step | undefined {
    return listSteps(plan).find((step) => step.kind === kind);
  }

  return {
    ...createResultSource(definition),
    handler: {
      ...createHandler(definition, (step, args) => codec.decode(step, args), scope),
      stored: { id: definition.id, params: codec.storedSchema, result: definition.result },
    },
    step: createStep,
    isIn: (plan) => findFirstStep(plan) !== undefined,
    findParams: (plan) => codec.findOwnParams(findFirstStep(plan)),
  };
}
