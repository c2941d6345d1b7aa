/** Turns the arguments of a resource into the properties of a dynamic resource. Every value may be an output. */
import { REVIEWING_PROPERTY } from "../../providers/lifecycle/lifecycle";
import type { ConsumerRepoint } from "../arguments";
import { getTypeToken, isPlugin } from "./own-resource";
import * as pulumi from "./sdk";
import { checkSecretsStayHidden, markSecrets } from "./secrets";
import { throwIfProblems } from "./wiring";

/** `T`, but every part may also be an output, except a `kind`: an editor needs its plain value to offer the right keys. */
export type DeepInput<T> = pulumi.Input<
  T extends string | number | boolean | undefined | null
    ? T
    : T extends readonly (infer E)[]
      ? DeepInput<E>[]
      : { [K in keyof T]: K extends "kind" ? T[K] : DeepInput<T[K]> }
>;

/** Any kind of consumer. */
export type Consumer = ConsumerRepoint["consumer"];

/**
 * A consumer as a program passes it. An output of a whole consumer is recognized by its `kind` alone, because an editor would
 * otherwise offer an output's methods among a consumer's keys.
 */
export type ConsumerArgument =
  | Exclude<DeepInput<Consumer>, pulumi.OutputInstance<unknown>>
  | { readonly kind: pulumi.OutputInstance<Consumer["kind"]> };

/** Arguments of a resource: an object whose values may be outputs. */
export type Arguments<T> = { [K in keyof T]: DeepInput<T[K]> };

export interface ResourceToCreate {
  readonly name: string;
  readonly type: string;
  readonly parent: pulumi.Resource | undefined;
  /** Names of its outputs. */
  readonly outputs: readonly string[];
  /** Holds the registration back, without recording a dependency. @default nothing */
  readonly waitsFor?: Promise<unknown>;
}

/**
 * The properties of a dynamic resource: its arguments with their secrets marked, its outputs (without values yet), and
 * its URN as `selfUrn`. With the URN, lines of progress appear in its row.
 * @param schema the schema of the arguments
 */
export function buildResourceProperties<T extends object>(
  schema: unknown,
  args: Arguments<T>,
  resource: ResourceToCreate,
): pulumi.Inputs {
  // The plugin has checked the component's arguments, before it split a secret map into entries that are all secret.
  const secretsChecked = isPlugin
    ? undefined
    : checkSecretsStayHidden(schema, args, [resource.name]).then(throwIfProblems);
  return {
    ...Object.fromEntries(resource.outputs.map((key) => [key, undefined])),
    ...(markSecrets(schema, args) as object),
    selfUrn: Promise.all([computeUrn(resource), secretsChecked, resource.waitsFor]).then(([urn]) => urn),
    ...(pulumi.isDryRun() ? { [REVIEWING_PROPERTY]: true } : {}),
  };
}

/**
 * Returns a promise, because an output would make the child depend on its parent component, which waits for its
 * children.
 */
function computeUrn({ name, type, parent }: ResourceToCreate): Promise<string> {
  const urn = pulumi.createUrn(name, getTypeToken(type), parent);
  return new Promise((resolve) => void urn.apply(resolve));
}
