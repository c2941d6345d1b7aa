/** Builds this package's earlier releases from the git history, and installs one of them, or this checkout, in a project. */
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { lt } from "semver";
import { stringify } from "yaml";
import type { Inventory } from "./inventory";
import { getCheckoutDir } from "./layout";
import { runOrThrow } from "./shell";

const PACKAGE = "pulumi-zookeeper";

/** These releases have no tags. A later release is found by its tag, which `npm version` creates. */
const UNTAGGED_RELEASE_COMMITS: Readonly<Record<string, string>> = {
  "0.1.0": "c2de83383",
  "0.2.0": "f64c07a",
  "0.3.0": "acf23fbc",
  "0.4.0": "6cb8eac5",
  "0.5.0": "e1b1db5a",
  "0.6.0": "784a02e4",
  "0.7.0": "88319a20",
  "0.8.0": "2d4fe3d8",
  "0.9.0": "5305765bc",
};

export interface Release {
  readonly version: string;
  readonly commit: string;
}

/** @param name a version such as `0.8.0`, or a git revision */
export async function findRelease(name: string): Promise<Release> {
  const revision = UNTAGGED_RELEASE_COMMITS[name] ?? (/^\d+\.\d+\.\d+$/.test(name) ? `v${name}` : name);
  const commit = await runGit("rev-parse", "--verify", `${revision}^{commit}`).then(
    (output) => output.trim(),
    (cause: unknown) => {
      const remedy = "Name a released version or a commit. In a shallow clone, run: git fetch --unshallow";
      throw new Error(`The git history has no release ${name}. ${remedy}`, { cause });
    },
  );
  const { version } = JSON.parse(await runGit("show", `${commit}:package.json`)) as { version: string };
  return { version, commit };
}

/**
 * Builds the release with its own dependencies, unless the cache has it. That takes about a minute and 0.5 GB.
 * @returns the directory of the built checkout
 */
export async function buildRelease({ commit }: Release): Promise<string> {
  const cache = join(process.env.XDG_CACHE_HOME || join(homedir(), ".cache"), `${PACKAGE}-releases`);
  const directory = join(cache, commit);
  const script = `
    set -e
    if [ -e "$1/.built" ]; then exit; fi
    rm -rf "$1"; mkdir "$1"; cd "$1"
    git -C "$2" archive "$3" | tar -x
    npm ci --ignore-scripts --no-audit --no-fund
    node scripts/build.mjs
    touch .built`;
  mkdirSync(cache, { recursive: true });
  // Test files run in parallel, and may need the same release.
  const lock = ["flock", `${directory}.lock`];
  await runOrThrow([...lock, "sh", "-c", script, "sh", directory, getCheckoutDir(), commit]);
  return directory;
}

/**
 * Makes `project` a Pulumi project like the one that `init` creates, with the built checkout in `build` as its package.
 * Replaces the package that the project had, and keeps its stack files.
 * @returns the directory of the installed package
 */
export async function installPackage(build: string, project: string): Promise<string> {
  const modules = join(project, "node_modules");
  const installed = join(modules, PACKAGE);
  rmSync(modules, { recursive: true, force: true });
  mkdirSync(installed, { recursive: true });
  // Behind a link, the package would take its checkout for the project.
  await runOrThrow(["cp", "-a", join(build, "dist"), join(build, "package.json"), installed]);
  symlinkSync(join(build, "node_modules"), join(installed, "node_modules"));
  symlinkSync(join(build, "node_modules/@pulumi"), join(modules, "@pulumi"));
  const runtime = { name: "nodejs", options: { typescript: false } };
  const main = `node_modules/${PACKAGE}/dist/index.js`;
  writeFileSync(join(project, "Pulumi.yaml"), stringify({ name: PACKAGE, main, runtime }));
  return installed;
}

/** Turns a configuration from `buildStackConfig` into one that means the same to the release. */
export function adaptStackConfig(
  config: Readonly<Record<string, unknown>>,
  { version }: Release,
  { distribution }: Inventory,
): Record<string, unknown> {
  const target: Record<string, unknown> = { ...(config["target"] as object) };
  const options: Record<string, unknown> = { ...(config["options"] as object | undefined) };
  if (lt(version, "0.7.0")) target["version"] = distribution.version;
  if (lt(version, "0.4.0")) delete options["rehearseRollback"];
  // Forwarding came with 0.3.0, and became the default in 0.4.0.
  if (version === "0.3.0") options["forwardClientPort"] = true;
  return { ...config, target, ...("options" in config && { options }) };
}

function runGit(...args: string[]): Promise<string> {
  return runOrThrow(["git", "-C", getCheckoutDir(), ...args]);
}
