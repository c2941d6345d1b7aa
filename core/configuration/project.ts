/** Reads the files of the Pulumi project, and tells this package's program from a user's own. */
import { existsSync, readFileSync } from "node:fs";
import { parse } from "yaml";
import { isMap } from "../arguments/schema-lookup";
import { resolveLocalPath } from "../host/local-path";

/** Whether the Pulumi project around the working directory is one that `init` creates, or a clone of this repository. */
export function runsPackagedProgram(): boolean {
  const [, packageDirectory] = /^(.*)dist\/index\.js$/.exec(String(readField("Pulumi.yaml", "main"))) ?? [];
  return (
    packageDirectory !== undefined &&
    readField(`${packageDirectory}package.json`, "name") === "pulumi-zookeeper"
  );
}

/**
 * Parses `Pulumi.NAME.yaml` as Pulumi does: with merge keys, and with any number of aliases.
 * @returns undefined if there is no such file
 */
export function parseStackFile(path: string): unknown {
  if (!existsSync(path)) return undefined;
  return parse(readFileSync(path, "utf8"), { merge: true, maxAliasCount: -1 });
}

/** Reads a field of a YAML or JSON file. Pulumi itself reports a project whose files cannot be read. */
function readField(path: string, key: string): unknown {
  try {
    const content: unknown = parse(readFileSync(resolveLocalPath(path), "utf8"));
    return isMap(content) ? content[key] : undefined;
  } catch {
    return undefined;
  }
}
