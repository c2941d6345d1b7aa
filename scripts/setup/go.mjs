/** Builds programs of Pulumi from Go modules, for machines that cannot reach the vendor's site. */
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isExecutable, onPath } from "./paths.mjs";
import { run, SetupStop } from "./steps.mjs";

const WHERE_IT_INSTALLS_ITSELF = "/usr/local/go/bin/go";
/** Pulumi's own `replace` for the module that copies to the clipboard; `go get` of a package does not inherit it. */
const CLIPBOARD =
  "replace github.com/atotto/clipboard => github.com/tgummerer/clipboard v0.0.0-20241001131231-d02d263e614e";

export function findGo() {
  return onPath("go") ?? (isExecutable(WHERE_IT_INSTALLS_ITSELF) ? WHERE_IT_INSTALLS_ITSELF : undefined);
}

export function neededGo() {
  const go = findGo();
  if (!go) throw new SetupStop("There is no Go. Install it, and run this again.");
  return go;
}

/**
 * Builds programs into `folder`/bin. What they share is compiled once.
 * @param {{ name: string, version: string, packages: Record<string, string>, libraries?: string[], main?: string }} what `version` is
 *   what the programs say of themselves; `packages` has the version of each package; `libraries` are those of an earlier
 *   build. They are used again, so that no other versions of them are fetched and compiled. With `main`,
 *   that file of ours is built instead of the packages.
 */
export async function goBuild(go, folder, { name, version, packages, libraries = [], main }) {
  const module = join(folder, `module-${name}`);
  mkdirSync(module);
  const lines = [`module local/${name}`, "go 1.23", CLIPBOARD, ...libraries.map((one) => `require ${one}`)];
  writeFileSync(join(module, "go.mod"), `${lines.join("\n")}\n`);
  if (main) copyFileSync(main, join(module, "main.go"));
  const options = {
    cwd: module,
    // The compiler collects garbage less often, as long as it needs less than 2 GiB.
    env: { GOGC: "400", GOMEMLIMIT: "2GiB", ...process.env, GOFLAGS: "-mod=mod -buildvcs=false" },
    remedy: "It needs a Go module proxy (see GOPROXY) and Go 1.25 or newer.",
  };
  const wanted = Object.entries(packages).map(([path, its]) => `${path}@v${its}`);
  await run(go, ["get", ...wanted], { ...options, title: `fetching the modules of ${name}` });
  const stamp = `-X github.com/pulumi/pulumi/sdk/v3/go/common/version.Version=v${version}`;
  // Without debugging data and inlined functions, compiling is a quarter cheaper. Go's own library keeps its inlined
  // functions, because the CLI reads large lists of words at each start.
  const flags = ["-trimpath", "-gcflags=all=-l -dwarf=false", "-gcflags=std=-dwarf=false"];
  const ldflags = ["-ldflags", `-s -w ${stamp}`];
  await run(
    go,
    [
      "build",
      ...flags,
      ...ldflags,
      "-o",
      `${join(folder, "bin")}/`,
      ...(main ? ["."] : Object.keys(packages)),
    ],
    {
      ...options,
      title: `compiling ${name}`,
    },
  );
}

/**
 * `PATH VERSION` of all that the CLI in `folder` was built with. Empty if it was not built here.
 * @param {{ withPulumi: boolean }} options whether to include Pulumi's own modules
 */
export function librariesOfCli(folder, { withPulumi }) {
  const file = join(folder, "module-pulumi/go.mod");
  const required = (existsSync(file) && readFileSync(file, "utf8").match(/(?<=^\t)\S+ v\S+/gm)) || [];
  return required.filter((one) => withPulumi || !one.startsWith("github.com/pulumi/"));
}
