/**
 * Marks the secrets in the arguments of a resource. Pulumi then encrypts them in state and plan files, and does not
 * print them.
 *
 * The schema says what is secret. So a password is also protected if the program passes it as plain text. (`pulumi
 * config set --secret --path` encrypts it only in the configuration file.)
 */
import * as pulumi from "@pulumi/pulumi";
import { getFieldMetadata, isMap, getChildSchema } from "../core/arguments/schema-lookup";
import { defineProblem, type Problem } from "../core/engine/errors";
import { collectSecrets } from "../core/report/conceal";
import { readOutput } from "./wiring";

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

/**
 * Finds secret outputs in arguments that are not kept secret. Pulumi would encrypt such an input, but a provider cannot
 * tell, and copies it into plans, journals and outputs. An output is secret as a whole if any part is, so one that holds a
 * password or a login is accepted.
 */
export async function checkSecretsStayHidden(
  schema: unknown,
  input: unknown,
  path: readonly string[],
): Promise<Problem[]> {
  const value: unknown = await input;
  if (getFieldMetadata(schema).secret || (path.at(-2) === "connection" && path.at(-1) !== "host")) return [];
  if (pulumi.Output.isInstance(value)) {
    if (path.at(-1) === "connection" || !(await pulumi.isSecret(value))) return [];
    const known = await readOutput(value);
    const isExposed =
      !pulumi.containsUnknowns(known) && hasText(known) && collectSecrets(schema, known).length === 0;
    return isExposed ? [secretExposedProblem(path.join("."))] : [];
  }
  if (!isMap(value) && !Array.isArray(value)) return [];
  const checks = Object.entries(value).map(([key, inner]) =>
    checkSecretsStayHidden(getChildSchema(schema, value, key), inner, [...path, key]),
  );
  return (await Promise.all(checks)).flat();
}

function hasText(value: unknown): boolean {
  return typeof value === "object" && value !== null
    ? Object.values(value).some(hasText)
    : typeof value === "string";
}

const secretExposedProblem = defineProblem("secret-would-be-shown", (where: string) => ({
  where,
  found: "a secret in an argument that appears in plans, reports and the hosts' journals",
  expected: "secrets only in the arguments for them, such as password, privateKey, secretSettings and files",
  fix: "Use one of those, or let a command read its secret from a file on the host. If the value may be shown, pass it through pulumi.unsecret.",
}));
