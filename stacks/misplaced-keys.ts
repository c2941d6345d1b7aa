/**
 * Finds settings that are beside `config` in the stack's file instead of below it. Pulumi ignores them without a
 * warning, so a check or a pause of writers would be missing.
 */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { isMap } from "../core/arguments/schema-lookup";
import type { Problem } from "../core/engine/errors";

/** @param directory the directory of Pulumi.yaml. A stack file that is kept elsewhere is not checked. */
export function checkMisplacedKeys(directory: string, stack: string, project: string): Problem[] {
  const file = `Pulumi.${stack}.yaml`;
  const path = join(directory, file);
  // Pulumi has already parsed the file, so it is valid YAML.
  const settings: unknown = existsSync(path) ? parse(readFileSync(path, "utf8")) : undefined;
  if (!isMap(settings)) return [];
  return Object.keys(settings)
    .filter((key) => key.startsWith(`${project}:`))
    .map((key) => ({
      code: "setting-misplaced",
      where: `${file}: ${key}`,
      found: "this setting beside `config:`, where Pulumi ignores it",
      expected: "all settings below `config:`",
      fix: "Indent it by two spaces, and move it there.",
    }));
}
