/**
 * Marks the secrets in the arguments of a resource, and removes such marks. Pulumi encrypts a marked value in state and
 * plan files, and does not print it.
 *
 * The schema says what is secret. So a password is also protected if the program passes it as plain text. (`pulumi
 * config set --secret --path` encrypts it only in the configuration file.)
 */
import { getChildSchema, getFieldMetadata, isMap } from "../../core/arguments/schema-lookup";
import { mapValues } from "../../core/engine/json";
import * as pulumi from "./sdk";

/**
 * Returns the value with every part that `schema` declares secret marked as a Pulumi secret, including inside outputs.
 */
export function markSecrets(schema: unknown, value: unknown): unknown {
  if (value === undefined || value === null) return value;
  if (getFieldMetadata(schema).secret) return pulumi.secret(value);
  if (value instanceof Promise) return value.then((resolved: unknown) => markSecrets(schema, resolved));
  if (pulumi.Output.isInstance<unknown>(value))
    return value.apply((resolved) => markSecrets(schema, resolved));
  if (Array.isArray(value))
    return value.map((element, index) => markSecrets(getChildSchema(schema, value, index), element));
  if (!isMap(value)) return value;
  return mapValues(value, (inner, key) => markSecrets(getChildSchema(schema, value, key), inner));
}

/** Removes the wrappers from the secrets that the engine sends to a plugin. */
export function unwrapSecrets(value: unknown): unknown {
  if (pulumi.isRpcSecret(value)) return unwrapSecrets(pulumi.unwrapRpcSecret(value));
  if (Array.isArray(value)) return value.map(unwrapSecrets);
  if (!isMap(value)) return value;
  return mapValues(value, unwrapSecrets);
}
