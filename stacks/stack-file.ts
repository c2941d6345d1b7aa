/**
 * Finds two mistakes in `Pulumi.<stack>.yaml`: a setting outside `config:`, and an encrypted setting that would be
 * printed. Only the file shows them, because Pulumi hands the program its settings already selected and decrypted.
 */
import { join } from "node:path";
import { listChildren, staysHidden } from "../components/wiring/exposed-secrets";
import { isMap } from "../core/arguments/schema-lookup";
import { parseStackFile } from "../core/configuration/project";
import { defineProblem, type Problem } from "../core/engine/errors";
import { componentSchema } from "../core/operations/monitoring/monitoring-args";

/** @param directory the directory of Pulumi.yaml. A stack file that is kept elsewhere is not checked. */
export function checkStackFile(directory: string, stack: string, project: string): Problem[] {
  const file = `Pulumi.${stack}.yaml`;
  // Pulumi has already parsed the file, so it is valid YAML.
  const content = parseStackFile(join(directory, file));
  const topLevel = isMap(content) ? content : {};
  const misplacedNames = Object.keys(selectProjectSettings(topLevel, project));
  const exposedPaths = listExposedSecrets(
    componentSchema,
    selectProjectSettings(topLevel["config"], project),
    [],
  );
  return [
    ...misplacedNames.map((name) => misplacedProblem(`${file}: ${project}:${name}`)),
    ...exposedPaths.map((path) => encryptedSettingProblem(`${file}: ${path.join(".")}`)),
  ];
}

/** Returns the entries whose keys have the form `<project>:<name>`, by name. */
function selectProjectSettings(section: unknown, project: string): Record<string, unknown> {
  if (!isMap(section)) return {};
  const prefix = `${project}:`;
  const entries = Object.entries(section).filter(([key]) => key.startsWith(prefix));
  return Object.fromEntries(entries.map(([key, value]) => [key.slice(prefix.length), value]));
}

/** Lists the encrypted values that are not kept secret. Settings that the schema does not know are left alone. */
function listExposedSecrets(schema: unknown, value: unknown, path: readonly string[]): (readonly string[])[] {
  if (schema === undefined || staysHidden(schema, path)) return [];
  // Pulumi stores an encrypted value as `{ secure: ciphertext }`.
  const isEncrypted = isMap(value) && typeof value["secure"] === "string";
  // A connection is a login, so it may be encrypted as a whole.
  if (isEncrypted) return path.at(-1) === "connection" ? [] : [path];
  return listChildren(schema, value, path).flatMap((child) =>
    listExposedSecrets(child.schema, child.value, child.path),
  );
}

/** Pulumi ignores such a setting without a warning, so a check or a pause of writers would be missing. */
const misplacedProblem = defineProblem("setting-misplaced", (where: string) => ({
  where,
  message: "this setting is beside `config:`, where Pulumi ignores it.",
  fix: "Move it below `config:`, and indent it by two spaces.",
}));

const encryptedSettingProblem = defineProblem("setting-is-secret", (where: string) => ({
  where,
  message:
    "this was set with --secret, but appears in plans, reports and the hosts' journals. " +
    "Only settings such as password, privateKey, secretSettings and files keep secrets.",
  fix: "Set it again without --secret, and only its passwords with --secret --path. A command can read its secret from a file on the host, and distribution.path needs no login.",
}));
