/**
 * Wraps the secrets in a plugin's answer to Pulumi's engine.
 *
 * The resources work with plain values. In the answer, a value is wrapped if it came as a secret, or if the schema says
 * that it is one.
 */
import { runtime } from "@pulumi/pulumi";
import { getChildSchema, isMap } from "../../core/arguments/schema-lookup";
import { isSecret } from "../../core/arguments/secrets";
import { mapValues } from "../../core/engine/json";

/** The two things that can make a value secret. */
export interface SecretSources {
  /** Schema of the arguments. */
  readonly schema: unknown;
  /** The properties as the engine sent them. */
  readonly received: unknown;
}

/** Wraps every part of the value that arrived as a secret or that the schema marks as secret. */
export function wrapSecrets(value: unknown, { schema, received }: SecretSources): unknown {
  if (value === undefined || value === null) return value;
  if (runtime.isRpcSecret(received) || isSecret(schema, value))
    return { [runtime.specialSigKey]: runtime.specialSecretSig, value };
  const getChildSecretSources = (key: string | number): SecretSources => ({
    schema: getChildSchema(schema, value, key),
    received: getChild(received, key),
  });
  if (Array.isArray(value))
    return value.map((element, index) => wrapSecrets(element, getChildSecretSources(index)));
  if (!isMap(value)) return value;
  return mapValues(value, (inner, key) => wrapSecrets(inner, getChildSecretSources(key)));
}

function getChild(parent: unknown, key: string | number): unknown {
  if (!isMap(parent) && !Array.isArray(parent)) return undefined;
  return (parent as Readonly<Record<string, unknown>>)[key];
}
