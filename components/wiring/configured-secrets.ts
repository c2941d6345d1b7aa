/**
 * Finds the secrets in the stack's configuration. Pulumi hands a program its settings decrypted, and says only which top-level keys
 * have a secret somewhere in them. The stack's file shows which values those are. A value of such a key that is not in that file, as
 * when it comes from a Pulumi environment, may be the secret.
 */
import { moveOptionsSchema } from "../../core/arguments/move-options";
import { getChildSchema, getFieldMetadata, isMap } from "../../core/arguments/schema-lookup";
import {
  isCommand,
  isUrlWithCredentials,
  listChildren,
  listUrlPasswords,
  staysHidden,
  type Argument,
} from "../../core/arguments/secrets";
import { parseConfigValue, stackSchema } from "../../core/configuration/stack-keys";
import { componentSchema } from "../../core/operations/monitoring/monitoring-args";
import { collectSecrets } from "../../core/report/conceal";
import { isEncrypted, readStackFileContent, toMap } from "../../providers/lifecycle/stack-config";
import { readProjectConfig } from "./configured-arguments";
import * as pulumi from "./sdk";

export interface ConfiguredSecret {
  /** As `pulumi config set --path` takes it. */
  readonly key: string;
  readonly text: string;
  /**
   * - `hidden`, `shown`: whether plans, reports and journals have that setting.
   * - `unknown`: it belongs to the user's own program.
   * - `unencrypted`: it has a URL with credentials, but was not set with `--secret`.
   */
  readonly treatment: "hidden" | "shown" | "unknown" | "unencrypted";
}

/** A text in the configuration, or a value that is encrypted as a whole. */
interface Setting extends Argument {
  readonly inFile: "encrypted" | "plain" | "absent";
}

export function listConfiguredSecrets(): ConfiguredSecret[] {
  const project = pulumi.getProject();
  const written = toMap(toMap(readStackFileContent(pulumi.getStack()))["config"]);
  return Object.entries(readProjectConfig()).flatMap(([name, text]) => {
    const key = `${project}:${name}`;
    const whole = { schema: getKeySchema(name), value: parseConfigValue(text), path: [name] };
    const settings = listSettings(whole, written[key] ?? written[name]);
    const isPlain = ({ inFile }: Setting) =>
      inFile === "plain" || (inFile === "absent" && !pulumi.isConfigSecret(key));
    const unencrypted = settings.filter(isPlain).filter(hasUrlCredentials);
    const suspects = selectSuspects(settings.filter((setting) => !isPlain(setting)));
    return [
      ...unencrypted.map((setting) => toConfiguredSecret(setting, "unencrypted")),
      ...suspects.map((setting) => toConfiguredSecret(setting, decideTreatment(setting))),
    ];
  });
}

function getKeySchema(name: string): unknown {
  if (name === "options") return moveOptionsSchema;
  return getChildSchema(componentSchema, {}, name) ?? getChildSchema(stackSchema, {}, name);
}

/** @param written what the stack's file has in the setting's place */
function listSettings(argument: Argument, written: unknown): Setting[] {
  if (isEncrypted(written)) return [{ ...argument, inFile: "encrypted" }];
  const { schema, value } = argument;
  // YAML reads `3.10` or `007` as a number.
  const isWritten = written === value || typeof written === "number";
  if (typeof value === "string") return [{ ...argument, inFile: isWritten ? "plain" : "absent" }];

  const writtenChildren = new Map(
    isMap(written) || Array.isArray(written) ? Object.entries<unknown>(written) : [],
  );
  return listChildren(argument).flatMap((child) => {
    // Everything inside a secret list or map is secret too.
    const childSchema = getFieldMetadata(schema).secret ? schema : child.schema;
    return listSettings({ ...child, schema: childSchema }, writtenChildren.get(child.path.at(-1) ?? ""));
  });
}

function hasUrlCredentials({ schema, value }: Setting): boolean {
  if (typeof value !== "string") return false;
  const mayBeDownloadUrl = schema === undefined || getFieldMetadata(schema).isUrl === true;
  return listUrlPasswords(value).length > 0 || (mayBeDownloadUrl && isUrlWithCredentials(value));
}

/** If a password explains why a key is secret, its other values are not suspected, except commands, which may have a second one. */
function selectSuspects(settings: readonly Setting[]): readonly Setting[] {
  const explainsSecrecy = ({ inFile, schema, value }: Setting) =>
    inFile === "encrypted" || schema === undefined || collectSecrets(schema, value).length > 0;
  if (!settings.some(explainsSecrecy)) return settings;
  return settings.filter((setting) => explainsSecrecy(setting) || isCommand(setting));
}

function decideTreatment({ schema, path }: Setting): ConfiguredSecret["treatment"] {
  if (schema === undefined) return "unknown";
  // The key `ssh` has the login of all connections.
  const isLogin = path[0] === "ssh" || path.at(-1) === "connection";
  return isLogin || staysHidden(schema, path) ? "hidden" : "shown";
}

function toConfiguredSecret(
  { value, path }: Setting,
  treatment: ConfiguredSecret["treatment"],
): ConfiguredSecret {
  return { key: path.join("."), text: typeof value === "string" ? value : JSON.stringify(value), treatment };
}
