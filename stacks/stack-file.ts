/** Checks what only the stack's file shows, because Pulumi hands the program its settings already selected and decrypted. */
import { join } from "node:path";
import { listChildren, staysHidden } from "../components/wiring/secrets";
import { isMap } from "../core/arguments/schema-lookup";
import { parseStackFile } from "../core/configuration/project";
import { defineProblem, type Problem } from "../core/engine/errors";
import { componentSchema } from "../core/operations/monitoring/monitoring-args";

/** @param directory the directory of Pulumi.yaml. A stack file that is kept elsewhere is not checked. */
export function checkStackFile(directory: string, stack: string, project: string): Problem[] {
  const file = `Pulumi.${stack}.yaml`;
  // Pulumi has already parsed the file, so it is valid YAML.
  const content = parseStackFile(join(directory, file));
  const prefix = `${project}:`;
  const listOwnEntries = (map: unknown) =>
    Object.entries(isMap(map) ? map : {}).filter(([key]) => key.startsWith(prefix));
  const settings = Object.fromEntries(
    listOwnEntries(isMap(content) && content["config"]).map(([key, value]) => [
      key.slice(prefix.length),
      value,
    ]),
  );
  return [
    ...listOwnEntries(content).map(([key]) => misplacedProblem(`${file}: ${key}`)),
    ...listExposedSecrets(componentSchema, settings, []).map((where) =>
      encryptedSettingProblem(`${file}: ${where.join(".")}`),
    ),
  ];
}

/** Lists the encrypted values that are not kept secret. Settings that the schema does not know are left alone. */
function listExposedSecrets(schema: unknown, value: unknown, path: readonly string[]): (readonly string[])[] {
  if (schema === undefined || staysHidden(schema, path)) return [];
  if (isMap(value) && typeof value["secure"] === "string") return path.at(-1) === "connection" ? [] : [path];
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
