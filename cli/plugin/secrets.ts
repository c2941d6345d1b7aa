/**
 * Unwraps the secrets that Pulumi's engine sends to a plugin, and wraps them again in the answer.
 *
 * The resources work with plain values. In the answer, a value is wrapped if it came as a secret, or if the schema says
 * that it is one.
 */
import { runtime } from "@pulumi/pulumi";
import { aboutOf, isMap, schemaUnder } from "../../core/arguments/place";

export function unwrap(value: unknown): unknown {
  if (runtime.isRpcSecret(value)) return unwrap(runtime.unwrapRpcSecret(value));
  if (Array.isArray(value)) return value.map(unwrap);
  if (!isMap(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, unwrap(inner)]));
}

export interface Wrapped {
  /** Schema of the arguments. */
  readonly schema: unknown;
  /** The properties as the engine sent them. */
  readonly came: unknown;
}

/** Wraps every part of the value that arrived as a secret or that the schema marks as secret. */
export function wrap(value: unknown, { schema, came }: Wrapped): unknown {
  if (value === undefined || value === null) return value;
  if (runtime.isRpcSecret(came) || aboutOf(schema).secret === true)
    return { [runtime.specialSigKey]: runtime.specialSecretSig, value };
  const under = (key: string | number): Wrapped => ({
    schema: schemaUnder(schema, value, key),
    came: isMap(came) || Array.isArray(came) ? (came as Readonly<Record<string, unknown>>)[key] : undefined,
  });
  if (Array.isArray(value)) return value.map((one, index) => wrap(one, under(index)));
  if (!isMap(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, wrap(inner, under(key))]));
}
