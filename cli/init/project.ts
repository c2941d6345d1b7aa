/** Finds or creates the Pulumi project that runs this package's program. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse, stringify } from "yaml";
import { isMap } from "../../core/arguments/schema-lookup";
import type { PlainObject } from "../../core/configuration/connections";
import { defineProblem, getErrorText, Refusal } from "../../core/engine/errors";

export interface Project {
  /** The prefix of the keys in a stack's configuration. */
  readonly name: string;
  /** The package's directory relative to the project: `.` in a clone of this repository. */
  readonly packageDirectory: string;
}

const PACKAGE_NAME = "pulumi-zookeeper";
const INSTALLED_DIRECTORY = `node_modules/${PACKAGE_NAME}`;
const PROGRAM = `${INSTALLED_DIRECTORY}/dist/index.js`;

/** The project is named after the package, because the documents and the stack's JSON Schema use that prefix. */
const PROJECT_SETTINGS = {
  name: PACKAGE_NAME,
  description: "Migrates and manages a ZooKeeper ensemble.",
  main: PROGRAM,
  runtime: { name: "nodejs", options: { typescript: false } },
};

const IGNORED_PATHS = ["node_modules/", "/reports/", "/monitoring/", "plan*.json", "host-keys.txt", "*.part"];

/**
 * Writes Pulumi.yaml and .gitignore, unless `directory` is a project already. Overwrites nothing.
 * @throws Refusal if the package is not installed in `directory`, or if its project runs another program
 */
export function ensureProject(directory: string, log: (line: string) => void): Project {
  const path = join(directory, "Pulumi.yaml");
  if (!existsSync(path)) {
    if (!existsSync(join(directory, PROGRAM))) throw new Refusal([packageMissingProblem(directory)]);
    writeFileSync(path, stringify(PROJECT_SETTINGS));
    const ignoreFile = join(directory, ".gitignore");
    if (!existsSync(ignoreFile)) writeFileSync(ignoreFile, `${IGNORED_PATHS.join("\n")}\n`);
    log(`Created the Pulumi project in ${directory}.`);
  }
  const { name, main } = readYamlMap(path);
  // `main` should be PACKAGE/dist/index.js.
  const packageDirectory = join(String(main), "../..");
  const manifest = readYamlMap(join(directory, packageDirectory, "package.json"));
  const runsThisPackage = manifest["name"] === PACKAGE_NAME && String(main).endsWith("dist/index.js");
  if (typeof name !== "string" || !runsThisPackage) throw new Refusal([otherProjectProblem(path)]);
  return { name, packageDirectory };
}

/**
 * Reads a YAML or JSON file. A file that is missing or holds no map counts as an empty map.
 * @throws Refusal if the file cannot be read or parsed
 */
export function readYamlMap(path: string): PlainObject {
  try {
    const content: unknown = existsSync(path) ? parse(readFileSync(path, "utf8")) : undefined;
    return isMap(content) ? content : {};
  } catch (error) {
    // Only the first line: the parser's message goes on to quote the file.
    throw new Refusal([fileUnreadableProblem(path, getErrorText(error).replace(/:?\n.*/s, ""))]);
  }
}

const packageMissingProblem = defineProblem("init-package-missing", (where: string) => ({
  where,
  message: "this directory has no Pulumi.yaml and no node_modules/pulumi-zookeeper.",
  fix: "Run init where the package is installed, or install it here as its README describes, from its git URL or a tarball.",
}));

const otherProjectProblem = defineProblem("init-other-project", (where: string) => ({
  where,
  message:
    "this project does not run an installed pulumi-zookeeper. " +
    "It needs a name, and main: node_modules/pulumi-zookeeper/dist/index.js.",
  fix: "If init created this project, run npm ci. Otherwise, install the package in an empty folder and run init there.",
}));

const fileUnreadableProblem = defineProblem("init-file-unreadable", (where: string, reason: string) => ({
  where,
  message: `the file cannot be read as YAML or JSON: ${reason}.`,
  fix: "Correct the file, and run init again.",
}));
