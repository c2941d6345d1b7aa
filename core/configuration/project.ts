/** Tells a project that runs this package's program from one with a user's own program. */
import { readFileSync } from "node:fs";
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

/** Reads a field of a YAML or JSON file. Pulumi itself reports a project whose files cannot be read. */
function readField(path: string, key: string): unknown {
  try {
    const content: unknown = parse(readFileSync(resolveLocalPath(path), "utf8"));
    return isMap(content) ? content[key] : undefined;
  } catch {
    return undefined;
  }
}
