/**
 * Wraps the secrets in a plugin's answer to Pulumi's engine.
 *
 * The resources work with plain values. In the answer, a value is wrapped if it came as a secret, or if the schema says
 * that it is one.
 */
import { runtime } from "@pulumi/pulumi";
import { getChildSchema, getFieldMetadata, isMap } from "../../core/arguments/schema-lookup";
import { mapValues } from "../../core/engine/json";

export interface SecretSources {
  /** Schema of the arguments. */
  readonly schema: unknown;
  /** The properties as the engine sent them. */
  readonly came: unknown;
}

/** Wraps every part of the value that arrived as a secret or that the schema marks as secret. */
export function wrapSecrets(value: unknown, { schema, came }: SecretSources): unknown {
  if (value === undefined || value === null) return value;
  if (runtime.isRpcSecret(came) || getFieldMetadata(schema).secret === true)
    return { [runtime.specialSigKey]: runtime.specialSecretSig, value };
  const getChildSecretSources = (key: string | number): SecretSources => ({
    schema: getChildSchema(schema, value, key),
    came: isMap(came) || Array.isArray(came) ? (came as Readonly<Record<string, unknown>>)[key] : undefined,
  });
  if (Array.isArray(value))
    return value.map((element, index) => wrapSecrets(element, getChildSecretSources(index)));
  if (!isMap(value)) return value;
  return mapValues(value, (inner, key) => wrapSecrets(inner, getChildSecretSources(key)));
}
