/** Builds programs of Pulumi from Go modules, for machines that cannot reach the vendor's site. */
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isExecutable, findExecutable } from "./paths.mjs";
import { runLogged, SetupError } from "./steps.mjs";

const DEFAULT_GO_PATH = "/usr/local/go/bin/go";
/** Pulumi's own `replace` for the module that copies to the clipboard; `go get` of a package does not inherit it. */
const CLIPBOARD_REPLACE_DIRECTIVE =
  "replace github.com/atotto/clipboard => github.com/tgummerer/clipboard v0.0.0-20241001131231-d02d263e614e";

export function findGo() {
  return findExecutable("go") ?? (isExecutable(DEFAULT_GO_PATH) ? DEFAULT_GO_PATH : undefined);
}

export function requireGo() {
  const go = findGo();
  if (!go) throw new SetupError("There is no Go. Install it, and run this again.");
  return go;
}

/**
 * Builds Go programs into `directory`/bin, compiling shared dependencies once.
 * @param {{ name: string, version: string, packages: Record<string, string>, libraries?: string[], main?: string }} build
 * `version` is the version that the programs report. `packages` maps each package to its version. `libraries` pins the
 * dependencies of an earlier build, so that no other versions are fetched and compiled. `main` is a local Go file to
 * build instead of the packages.
 */
export async function buildGoPrograms(go, directory, { name, version, packages, libraries = [], main }) {
  const module = join(directory, `module-${name}`);
  mkdirSync(module);
  const lines = [
    `module local/${name}`,
    "go 1.27",
    CLIPBOARD_REPLACE_DIRECTIVE,
    ...libraries.map((library) => `require ${library}`),
  ];
  writeFileSync(join(module, "go.mod"), `${lines.join("\n")}\n`);
  if (main) copyFileSync(main, join(module, "main.go"));
  const options = {
    cwd: module,
    // Speeds up the compiler by collecting garbage less often while it uses less than 2 GiB.
    env: { GOGC: "400", GOMEMLIMIT: "2GiB", ...process.env, GOFLAGS: "-mod=mod -buildvcs=false" },
    remedy: "It needs a Go module proxy (see GOPROXY) and a recent Go; the log names the version.",
  };
  const pinnedPackages = Object.entries(packages).map(
    ([path, packageVersion]) => `${path}@v${packageVersion}`,
  );
  await runLogged(go, ["get", ...pinnedPackages], { ...options, title: `fetching the modules of ${name}` });
  const stamp = `-X github.com/pulumi/pulumi/sdk/v3/go/common/version.Version=v${version}`;
  // Disabling debug data and inlining cuts the compile time by a quarter. Go's standard library keeps inlining, which
  // the CLI needs to start quickly.
  const flags = ["-trimpath", "-gcflags=all=-l -dwarf=false", "-gcflags=std=-dwarf=false"];
  const ldflags = ["-ldflags", `-s -w ${stamp}`];
  const targets = main ? ["."] : Object.keys(packages);
  const buildArgs = ["build", ...flags, ...ldflags, "-o", `${join(directory, "bin")}/`, ...targets];
  await runLogged(go, buildArgs, { ...options, title: `compiling ${name}` });
}

/**
 * Returns `PATH VERSION` for each Go module that the CLI in `directory` was built with, or nothing if the CLI was not
 * built locally.
 * @param {{ withPulumi: boolean }} options whether to include Pulumi's own modules
 */
export function readCliDependencies(directory, { withPulumi }) {
  const file = join(directory, "module-pulumi/go.mod");
  if (!existsSync(file)) return [];
  // The lines of a `require` block are indented by a tab: `golang.org/x/net v0.40.0`.
  const required = readFileSync(file, "utf8").match(/(?<=^\t)\S+ v\S+/gm) ?? [];
  return required.filter((library) => withPulumi || !library.startsWith("github.com/pulumi/"));
}
