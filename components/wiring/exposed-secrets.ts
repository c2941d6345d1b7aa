/**
 * Refuses a Pulumi secret in an argument that the schema does not declare secret. Pulumi would encrypt such an input in
 * its state, but our provider would copy it in plain text into plans, journals and outputs.
 *
 * The check walks down the arguments until it finds a value that Pulumi has marked as secret. An output is marked as a
 * whole if any part of it is secret, and Pulumi does not say which part. For example, a list of consumers is marked if one
 * of them has a password. So `checkMarkedValue` has to judge whether a declared secret explains the mark.
 */
import { getFieldMetadata } from "../../core/arguments/schema-lookup";
import {
  isCommand,
  isUrlWithCredentials,
  listChildren,
  staysHidden,
  type Argument,
} from "../../core/arguments/secrets";
import { formatConfigSetSecret } from "../../core/engine/commands";
import { defineProblem, type Problem } from "../../core/engine/errors";
import { collectSecrets } from "../../core/report/conceal";
import { listConfiguredSecrets, type ConfiguredSecret } from "./configured-secrets";
import { readOutput } from "./deferred";
import * as pulumi from "./sdk";
import { unwrapSecrets } from "./secrets";

/** Matches a secret that a command may contain by chance, such as `zookeeper` or `123`. */
const ORDINARY_WORD = /^(?:[a-z]*|.{1,5})$/;

/**
 * @param input may contain outputs, promises, and secrets in the form in which the engine sends them to a plugin
 * @param path the keys that lead to `input`
 */
export function checkSecretsStayHidden(
  schema: unknown,
  input: unknown,
  path: readonly string[],
): Promise<Problem[]> {
  return checkArgument({ schema, value: input, path }, listConfiguredSecrets());
}

async function checkArgument(input: Argument, configured: readonly ConfiguredSecret[]): Promise<Problem[]> {
  const argument = { ...input, value: await input.value };
  const { schema, value, path } = argument;
  const unencrypted = configured.find(({ text, treatment }) => treatment === "unencrypted" && text === value);
  if (unencrypted) return [unencryptedSettingProblem(unencrypted.key)];
  if (staysHidden(schema, path)) return [];
  if (pulumi.isRpcSecret(value)) return checkMarkedValue({ ...argument, value: unwrapSecrets(value) });
  if (pulumi.Output.isInstance(value)) {
    const resolved = { ...argument, value: await readOutput(value) };
    return (await pulumi.isSecret(value)) ? checkMarkedValue(resolved) : checkArgument(resolved, configured);
  }
  if (typeof value === "string") return checkNotDecrypted({ ...argument, value }, configured);
  const checks = listChildren(argument).map((child) => checkArgument(child, configured));
  return (await Promise.all(checks)).flat();
}

/** `Config.require` and `Config.requireObject` decrypt a secret into a plain value, which only its text gives away. */
function checkNotDecrypted(
  argument: Argument & { readonly value: string },
  configured: readonly ConfiguredSecret[],
): Problem[] {
  const isInArgument = ({ text, treatment }: ConfiguredSecret) => {
    if (treatment === "shown") return text === argument.value;
    // The provider knows the hidden settings, and masks them within a command.
    if (treatment !== "unknown" || ORDINARY_WORD.test(text)) return false;
    return isCommand(argument) && argument.value.includes(text);
  };
  return configured
    .filter(isInArgument)
    .map(({ key }) => secretSettingProblem(`${argument.path.join(".")}, from ${key}`));
}

/** Checks a value that Pulumi has marked as secret, although the schema does not keep all of it hidden. */
function checkMarkedValue(marked: Argument): Problem[] {
  // A connection holds a login, so it is expected to be secret as a whole.
  if (marked.path.at(-1) === "connection") return [];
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
function isCommandOrUrl(argument: Argument): boolean {
  const { value } = argument;
  if (value === undefined || value === null) return false;
  return isCommand(argument) || (typeof value === "string" && isUrlWithCredentials(value));
}

/** Lists the commands and URLs at any depth, except in the fields that are declared secret. */
function listCommandsAndUrls(argument: Argument): Argument[] {
  if (getFieldMetadata(argument.schema).secret) return [];
  if (isCommandOrUrl(argument)) return [argument];
  return listChildren(argument).flatMap(listCommandsAndUrls);
}

const SHOWN = "appears in plans, reports and the hosts' journals";
const KEEP_SECRET_OUT =
  "Keep the secret out of it. A command can read its secret from a file on the host, and password, privateKey, " +
  "distribution.url, secretSettings and files keep theirs.";

const secretExposedProblem = defineProblem("secret-would-be-shown", (where: string) => ({
  where,
  message: `this is a secret, or was computed from one, but the argument ${SHOWN}.`,
  fix: `${KEEP_SECRET_OUT} Only a value that has no secret left in it may lose its mark, with pulumi.unsecret.`,
}));

export const secretSettingProblem = defineProblem("setting-is-secret", (where: string) => ({
  where,
  message: `the stack's configuration has this as a secret, or within one, but the setting ${SHOWN}.`,
  fix: `${KEEP_SECRET_OUT} Set each of those by itself with --secret --path, and write only what has no secret into the stack's file.`,
}));

export const unencryptedSettingProblem = defineProblem("setting-not-encrypted", (where: string) => ({
  where,
  message:
    "this has a URL with a login or a signature, and Pulumi would copy it from the stack's file into its state as it is.",
  fix:
    `If it is the address of the release, run \`${formatConfigSetSecret(where)}\`, which asks for it. ` +
    "Otherwise take the login out: a command can read it from a file on the host. Change the password if the file was shared.",
}));

const partOfSecretProblem = defineProblem("secret-may-be-shown", (where: string, whole: string) => ({
  where,
  message: `this command or URL ${SHOWN}, but is within ${whole}, which is secret as a whole.`,
  fix:
    "Keep secrets out of this text: a command can read its secret from a file on the host. Then mark only the passwords and keys, " +
    "each by itself, or remove the mark of the whole with pulumi.unsecret, after which they still stay encrypted.",
}));
