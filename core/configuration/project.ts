/** Reads the files of the Pulumi project, and tells this package's program from a user's own. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { isMap } from "../arguments/schema-lookup";
import { defineProblem, getErrorText, Refusal } from "../engine/errors";
import { resolveLocalPath } from "../host/local-path";

/** Whether the Pulumi project around the working directory is one that `init` creates, or a clone of this repository. */
export function runsPackagedProgram(): boolean {
  // `main` is `node_modules/pulumi-zookeeper/dist/index.js`, or just `dist/index.js` in a clone.
  const main = String(readField("Pulumi.yaml", "main"));
  const [, packageDirectory] = /^(.*)dist\/index\.js$/.exec(main) ?? [];
  if (packageDirectory === undefined) return false;
  return readField(`${packageDirectory}package.json`, "name") === "pulumi-zookeeper";
}

/** Returns the name of the Pulumi project around the working directory, which is the namespace of its keys. */
export function readProjectName(): string | undefined {
  const names = ["Pulumi.yaml", "Pulumi.yml", "Pulumi.json"].map((file) => readField(file, "name"));
  return names.find((name) => typeof name === "string");
}

/** Returns the path at which Pulumi keeps a stack's file, unless it is run with `--config-file`. */
export function getStackFilePath(stack: string): string {
  const directory = readField("Pulumi.yaml", "stackConfigDir");
  return resolveLocalPath(join(typeof directory === "string" ? directory : ".", `Pulumi.${stack}.yaml`));
}

/**
 * Parses `Pulumi.NAME.yaml` as Pulumi does: with merge keys, and with any number of aliases.
 * @returns undefined if there is no such file
 * @throws Refusal if the file cannot be read or parsed, which `pulumi stack export` does not notice
 */
export function parseStackFile(path: string): unknown {
  if (!existsSync(path)) return undefined;
  try {
    return parse(readFileSync(path, "utf8"), { merge: true, maxAliasCount: -1 });
  } catch (error) {
    // Only the first line: the parser's message goes on to quote the file.
    throw new Refusal([stackFileUnreadableProblem(path, getErrorText(error).replace(/:?\n.*/s, ""))]);
  }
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

const stackFileUnreadableProblem = defineProblem(
  "stack-file-unreadable",
  (where: string, reason: string) => ({
    where,
    message: `the file cannot be read as YAML: ${reason}.`,
    fix: "Correct the file, and run the same command again.",
  }),
);
