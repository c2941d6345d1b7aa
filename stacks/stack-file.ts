/** Checks what only the stack's file shows, because Pulumi hands the program its settings already selected and decrypted. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { isMap } from "../core/arguments/schema-lookup";
import { defineProblem, type Problem } from "../core/engine/errors";
import { componentSchema } from "../core/resources/monitoring-args";
import { listSecretCarriers } from "../providers/secrets";

/** @param directory the directory of Pulumi.yaml. A stack file that is kept elsewhere is not checked. */
export function checkStackFile(directory: string, stack: string, project: string): Problem[] {
  const file = `Pulumi.${stack}.yaml`;
  const path = join(directory, file);
  // Pulumi has already parsed the file, so it is valid YAML.
  const content: unknown = existsSync(path) ? parse(readFileSync(path, "utf8")) : undefined;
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
    ...listSecretCarriers(componentSchema, settings, [])
      .filter(({ value }) => hasEncryptedPart(value))
      .map((command) => encryptedCommandProblem(`${file}: ${command.path.join(".")}`)),
  ];
}

function hasEncryptedPart(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  return "secure" in value || Object.values(value).some(hasEncryptedPart);
}

/** Pulumi ignores such a setting without a warning, so a check or a pause of writers would be missing. */
const misplacedProblem = defineProblem("setting-misplaced", (where: string) => ({
  where,
  found: "this setting beside `config:`, where Pulumi ignores it",
  expected: "all settings below `config:`",
  fix: "Indent it by two spaces, and move it there.",
}));

const encryptedCommandProblem = defineProblem("command-is-secret", (where: string) => ({
  where,
  found: "a command that was set with --secret",
  expected: "a command without secrets, because it appears in plans, reports and the hosts' journals",
  fix: "Let the command read its secret from a file on the host, and set it again without --secret.",
}));
