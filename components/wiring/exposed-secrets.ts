/**
 * Refuses a Pulumi secret in an argument that the schema does not declare secret. Pulumi would encrypt such an input in
 * its state, but our provider would copy it in plain text into plans, journals and outputs.
 *
 * The check walks down the arguments until it finds a value that Pulumi has marked as secret. An output is marked as a
 * whole if any part of it is secret, and Pulumi does not say which part. For example, a list of consumers is marked if one
 * of them has a password. So `checkMarkedValue` has to judge whether a declared secret explains the mark.
 */
import { getChildSchema, getFieldMetadata, isMap, resolveSchema } from "../../core/arguments/schema-lookup";
import { defineProblem, type Problem } from "../../core/engine/errors";
import { collectSecrets } from "../../core/report/conceal";
import { readOutput } from "./deferred";
import * as pulumi from "./sdk";
import { unwrapSecrets } from "./secrets";

/** A value somewhere within a resource's arguments, with its schema and the keys that lead to it. */
interface Argument {
  readonly schema: unknown;
  readonly value: unknown;
  readonly path: readonly string[];
}

/** Matches a URL with a login or a query, such as `https://user:pw@mirror/zk.tgz` or `https://mirror/zk.tgz?sig=…`. */
const URL_WITH_CREDENTIALS = /^\w+:\/\/\S*[@?]/;

/**
 * @param input may contain outputs, promises, and secrets in the form in which the engine sends them to a plugin
 * @param path the keys that lead to `input`
 */
export async function checkSecretsStayHidden(
  schema: unknown,
  input: unknown,
  path: readonly string[],
): Promise<Problem[]> {
  const value: unknown = await input;
  if (staysHidden(schema, path)) return [];
  if (pulumi.isRpcSecret(value)) return checkMarkedValue({ schema, value: unwrapSecrets(value), path });
  if (pulumi.Output.isInstance(value)) return checkOutput(schema, value, path);
  const checks = listChildren(schema, value, path).map((child) =>
    checkSecretsStayHidden(child.schema, child.value, child.path),
  );
  return (await Promise.all(checks)).flat();
}

/** Whether the provider never shows an argument: it is declared secret, or it is a part of an SSH login. */
export function staysHidden(schema: unknown, path: readonly string[]): boolean {
  return getFieldMetadata(schema).secret === true || isLoginField(path);
}

/** Of the fields of a connection, only `host` is ever shown. */
function isLoginField(path: readonly string[]): boolean {
  const parentPath = path.slice(0, -1);
  return isConnection(parentPath) && path.at(-1) !== "host";
}

function isConnection(path: readonly string[]): boolean {
  return path.at(-1) === "connection";
}

async function checkOutput(
  schema: unknown,
  output: pulumi.Output<unknown>,
  path: readonly string[],
): Promise<Problem[]> {
  const isMarked = await pulumi.isSecret(output);
  const value = await readOutput(output);
  if (isMarked) return checkMarkedValue({ schema, value, path });
  return checkSecretsStayHidden(schema, value, path);
}

/** Checks a value that Pulumi has marked as secret, although the schema does not keep all of it hidden. */
function checkMarkedValue(marked: Argument): Problem[] {
  // A connection holds a login, so it is expected to be secret as a whole.
  if (isConnection(marked.path)) return [];
  const where = marked.path.join(".");
  if (isMarkUnexplained(marked) || isCommandOrUrl(marked)) return [secretExposedProblem(where)];
  // Even if a password explains the mark, a second secret could hide in a command or a URL beside that password.
  return listCommandsAndUrls(marked).map(({ path }) => partOfSecretProblem(path.join("."), where));
}

/** Whether the secret must be in a text that is shown, because the value has no field that is declared secret. */
function isMarkUnexplained({ schema, value }: Argument): boolean {
  // The part that a preview does not know yet may be the password. Numbers and booleans are not taken for secrets.
  if (pulumi.containsUnknowns(value) || !hasText(value)) return false;
  const declaredSecrets = collectSecrets(schema, value);
  return declaredSecrets.length === 0;
}

/** Whether there is a string anywhere in the value. */
function hasText(value: unknown): boolean {
  if (typeof value === "object" && value !== null) return Object.values(value).some(hasText);
  return typeof value === "string";
}

/** Whether the argument is shown although a secret can be a part of its text: a command, or a URL with credentials. */
function isCommandOrUrl({ schema, value }: Argument): boolean {
  if (value === undefined || value === null) return false;
  // In a union, the flag may be on the union itself, or only on the option that this value matches.
  const matchedOption = resolveSchema(schema, value);
  if (getFieldMetadata(schema).isCommand || getFieldMetadata(matchedOption).isCommand) return true;
  return typeof value === "string" && URL_WITH_CREDENTIALS.test(value);
}

/** Lists the commands and URLs at any depth, except in the fields that are declared secret. */
function listCommandsAndUrls(argument: Argument): Argument[] {
  const { schema, value, path } = argument;
  if (getFieldMetadata(schema).secret) return [];
  if (isCommandOrUrl(argument)) return [argument];
  return listChildren(schema, value, path).flatMap(listCommandsAndUrls);
}

/** Lists the entries of a map or the elements of a list. Any other value has none. */
export function listChildren(schema: unknown, value: unknown, path: readonly string[]): Argument[] {
  if (!isMap(value) && !Array.isArray(value)) return [];
  return Object.entries(value).map(([key, inner]: [string, unknown]) => ({
    schema: getChildSchema(schema, value, key),
    value: inner,
    path: [...path, key],
  }));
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
