/**
 * Marks the secrets in the arguments of a resource. Pulumi then encrypts them in state and plan files, and does not
 * print them.
 *
 * The schema says what is secret. So a password is also protected if the program passes it as plain text. (`pulumi
 * config set --secret --path` encrypts it only in the configuration file.)
 */
import * as pulumi from "@pulumi/pulumi";
import { getFieldMetadata, isMap, getChildSchema } from "../core/arguments/schema-lookup";

/**
 * Returns the value with every part that `schema` declares secret marked as a Pulumi secret, including inside outputs.
 */
export function markSecrets(schema: unknown, value: unknown): unknown {
  if (value === undefined || value === null) return value;
  if (getFieldMetadata(schema).secret) return pulumi.secret(value);
  if (value instanceof Promise) return value.then((known: unknown) => markSecrets(schema, known));
  if (pulumi.Output.isInstance<unknown>(value)) return value.apply((known) => markSecrets(schema, known));
  if (Array.isArray(value))
    return value.map((element, index) => markSecrets(getChildSchema(schema, value, index), element));
  if (!isMap(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [
      key,
      markSecrets(getChildSchema(schema, value, key), inner),
    ]),
  );
}
