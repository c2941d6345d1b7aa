/**
 * Marks the secrets in the arguments of a resource, and removes such marks. Pulumi encrypts a marked value in state and
 * plan files, and does not print it.
 *
 * A password is also marked if the program passes it as plain text. (`pulumi config set --secret --path` encrypts it only in the
 * configuration file.)
 */
import { getChildSchema, isMap } from "../../core/arguments/schema-lookup";
import { isCommand, isLoginField, isSecret, type Argument } from "../../core/arguments/secrets";
import { mapValues } from "../../core/engine/json";
import { listConfiguredSecrets } from "./configured-secrets";
import * as pulumi from "./sdk";

/** Returns the value with every secret part marked as a Pulumi secret, including inside outputs. */
export function markSecrets(schema: unknown, value: unknown): unknown {
  const decryptedTexts = listConfiguredSecrets().map(({ text }) => text);
  return markArgument({ schema, value, path: [] }, decryptedTexts);
}

function markArgument(argument: Argument, decryptedTexts: readonly string[]): unknown {
  const { schema, value, path } = argument;
  if (value === undefined || value === null) return value;
  if (isSecret(schema, value) || hasDecryptedText(argument, decryptedTexts)) return pulumi.secret(value);

  const markResolved = (resolved: unknown) => markArgument({ ...argument, value: resolved }, decryptedTexts);
  if (value instanceof Promise) return value.then(markResolved);
  if (pulumi.Output.isInstance<unknown>(value)) return value.apply(markResolved);

  const markChild = (child: unknown, key: string | number) =>
    markArgument(
      { schema: getChildSchema(schema, value, key), value: child, path: [...path, String(key)] },
      decryptedTexts,
    );
  if (Array.isArray(value)) return value.map(markChild);
  return isMap(value) ? mapValues(value, markChild) : value;
}

/** Finds a user's name or a jump host that was set with `--secret`, and a command that repeats a password. */
function hasDecryptedText(argument: Argument, decryptedTexts: readonly string[]): boolean {
  const { value, path } = argument;
  if (typeof value !== "string") return false;
  if (isLoginField(path)) return decryptedTexts.includes(value);
  return isCommand(argument) && decryptedTexts.some((text) => text !== "" && value.includes(text));
}

/** Removes the wrappers from the secrets that the engine sends to a plugin. */
export function unwrapSecrets(value: unknown): unknown {
  if (pulumi.isRpcSecret(value)) return unwrapSecrets(pulumi.unwrapRpcSecret(value));
  if (Array.isArray(value)) return value.map(unwrapSecrets);
  if (!isMap(value)) return value;
  return mapValues(value, unwrapSecrets);
}
