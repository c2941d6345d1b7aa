/**
 * Marks the secrets in the arguments of a resource. Pulumi then encrypts them in state and plan files, and does not
 * print them.
 *
 * The schema says what is secret. So a password is also protected if the program passes it as plain text. (`pulumi
 * config set --secret --path` encrypts it only in the configuration file.)
 */
import { getChildSchema, getFieldMetadata, isMap, resolveSchema } from "../../core/arguments/schema-lookup";
import { defineProblem, type Problem } from "../../core/engine/errors";
import { mapValues } from "../../core/engine/json";
import { collectSecrets } from "../../core/report/conceal";
import * as pulumi from "./sdk";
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
  return mapValues(value, (inner, key) => markSecrets(getChildSchema(schema, value, key), inner));
}

/**
 * Finds secrets in arguments that are not kept secret. Pulumi would encrypt such an input, but a provider copies it into
 * plans, journals and outputs.
 *
 * @param input may contain outputs, and secrets in the form in which the engine sends them to a plugin
 */
export async function checkSecretsStayHidden(
  schema: unknown,
  input: unknown,
  path: readonly string[],
): Promise<Problem[]> {
  const value: unknown = await input;
  if (staysHidden(schema, path)) return [];
  if (pulumi.isRpcSecret(value)) return checkSecretValue(schema, unwrapSecrets(value), path);
  if (pulumi.Output.isInstance(value)) {
    const check = (await pulumi.isSecret(value)) ? checkSecretValue : checkSecretsStayHidden;
    return check(schema, await readOutput(value), path);
  }
  const checks = listChildren(schema, value, path).map((child) =>
    checkSecretsStayHidden(child.schema, child.value, child.path),
  );
  return (await Promise.all(checks)).flat();
}

/** Whether an argument is declared secret, or is a part of a login that is never shown. */
export function staysHidden(schema: unknown, path: readonly string[]): boolean {
  return getFieldMetadata(schema).secret === true || (path.at(-2) === "connection" && path.at(-1) !== "host");
}

/** Removes the wrappers from the secrets that the engine sends to a plugin. */
export function unwrapSecrets(value: unknown): unknown {
  if (pulumi.isRpcSecret(value)) return unwrapSecrets(pulumi.unwrapRpcSecret(value));
  if (Array.isArray(value)) return value.map(unwrapSecrets);
  if (!isMap(value)) return value;
  return mapValues(value, unwrapSecrets);
}

interface Argument {
  readonly schema: unknown;
  readonly value: unknown;
  readonly path: readonly string[];
}

/** Matches a URL with a login or a query, such as a signed one. */
const URL_WITH_CREDENTIALS = /^\w+:\/\/\S*[@?]/;

/** Lists the arguments that are shown although a secret can be part of their text: commands, and URLs with credentials. */
function listSecretCarriers(schema: unknown, value: unknown, path: readonly string[]): Argument[] {
  if (value === undefined || value === null || getFieldMetadata(schema).secret) return [];
  const isCommand = [schema, resolveSchema(schema, value)].some((form) => getFieldMetadata(form).isCommand);
  if (isCommand || (typeof value === "string" && URL_WITH_CREDENTIALS.test(value)))
    return [{ schema, value, path }];
  return listChildren(schema, value, path).flatMap((child) =>
    listSecretCarriers(child.schema, child.value, child.path),
  );
}

/**
 * A value is secret as a whole if any part is, and Pulumi does not say which. A password or a login in it explains why
 * it is secret, but does not rule out a second secret in a command.
 */
function checkSecretValue(schema: unknown, value: unknown, path: readonly string[]): Problem[] {
  if (path.at(-1) === "connection") return [];
  if (!pulumi.containsUnknowns(value) && hasText(value) && collectSecrets(schema, value).length === 0)
    return [secretExposedProblem(path.join("."))];
  return listSecretCarriers(schema, value, path).map((carrier) =>
    carrier.path.length === path.length
      ? secretExposedProblem(path.join("."))
      : partOfSecretProblem(carrier.path.join("."), path.join(".")),
  );
}

export function listChildren(schema: unknown, value: unknown, path: readonly string[]): Argument[] {
  if (!isMap(value) && !Array.isArray(value)) return [];
  return Object.entries(value).map(([key, inner]: [string, unknown]) => ({
    schema: getChildSchema(schema, value, key),
    value: inner,
    path: [...path, key],
  }));
}

function hasText(value: unknown): boolean {
  return typeof value === "object" && value !== null
    ? Object.values(value).some(hasText)
    : typeof value === "string";
}

const secretExposedProblem = defineProblem("secret-would-be-shown", (where: string) => ({
  where,
  message:
    "this is a secret, but the argument appears in plans, reports and the hosts' journals. " +
    "Only arguments such as password, privateKey, secretSettings and files keep secrets.",
  fix: "Use one of those, or let a command read its secret from a file on the host. If the value may be shown, pass it as a plain value, for example through pulumi.unsecret.",
}));

const partOfSecretProblem = defineProblem("secret-may-be-shown", (where: string, whole: string) => ({
  where,
  message:
    `this command or URL is within ${whole}, which is secret as a whole. ` +
    "It would appear in plans, reports and the hosts' journals.",
  fix: "Pass only the passwords and keys as secrets, each by itself. Or, if this text has no secret, pass the whole value through pulumi.unsecret: its passwords and keys stay encrypted.",
}));
