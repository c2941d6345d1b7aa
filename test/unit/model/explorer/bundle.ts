/**
 * Bundles `main.ts` with the substitutes in place of the modules that they replace, and runs it. This avoids Jest's
 * sandbox, which slows the product down.
 */
import { spawnSync } from "node:child_process";
import { mkdtempDisposableSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { parseArgs } from "node:util";
import { build, type Plugin } from "esbuild";
import { MUTANTS, type Mutant } from "../../../mutants/mutant-list";
import { SUBSTITUTES } from "../substitutes";

const CHECKOUT = join(__dirname, "../../../..");

/** Loading these takes a third of the start-up, and the model hardly uses them. */
const LAZY_PACKAGES = /^(ssh2|yaml|xml2js|diff|fast-check)$/;

const lazyPackages: Plugin = {
  name: "lazy-packages",
  setup(bundler) {
    bundler.onResolve({ filter: LAZY_PACKAGES }, ({ path, namespace }) =>
      namespace === "file" ? { path, namespace: "lazy" } : undefined,
    );
    // esbuild copies a module's own properties, but keeps its prototype.
    bundler.onLoad({ filter: /./, namespace: "lazy" }, ({ path }) => ({
      contents: `let loaded;
        const get = (_, key) => key === "__esModule" || (loaded ??= require("${path}"))[key];
        module.exports = Object.create(new Proxy({}, { get }));`,
      resolveDir: __dirname,
    }));
  },
};

const createSubstitution = (mutant?: Mutant): Plugin => ({
  name: "substitutes",
  setup(bundler) {
    const loadSubstitute = (name: string, actual: string) => ({
      contents: `module.exports = require("../substitutes").SUBSTITUTES["${name}"](() => require(${JSON.stringify(actual)}));`,
      resolveDir: __dirname,
    });
    bundler.onResolve({ filter: /^node:/ }, ({ path, namespace }) =>
      path in SUBSTITUTES && namespace === "file" ? { path, namespace: "builtin" } : undefined,
    );
    bundler.onLoad({ filter: /./, namespace: "builtin" }, ({ path }) => loadSubstitute(path, path));
    bundler.onLoad({ filter: /\.tsx?$/ }, ({ path, suffix }) => {
      const name = relative(CHECKOUT, path);
      if (name in SUBSTITUTES && !suffix) return loadSubstitute(name, `${path}?actual`);
      const original = readFileSync(path, "utf8");
      const text = name === mutant?.file ? original.replace(mutant.text, () => mutant.instead) : original;
      // The product reads its shell scripts from the directory of each module.
      return { contents: text.replaceAll("__dirname", JSON.stringify(dirname(path))), loader: "default" };
    });
  },
});

async function main(args: string[]): Promise<void> {
  const { values } = parseArgs({ args, options: { mutant: { type: "string" } }, strict: false });
  const mutant = typeof values.mutant === "string" ? findMutant(values.mutant) : undefined;
  using directory = mkdtempDisposableSync(join(tmpdir(), "pulumi-zookeeper-explorer-"));
  // Outlive ^C, which the child receives too, to remove the bundle.
  process.on("SIGINT", () => undefined);
  const original = await buildBundle(join(directory.path, "explorer.js"));
  const program = mutant
    ? [await buildBundle(join(directory.path, "mutant.js"), mutant), "--original", original]
    : [original];
  // A larger young generation saves most of the garbage collections. A replay ends before optimizing pays off.
  const flags = ["--max-semi-space-size=64", ...("replay" in values ? ["--no-opt"] : [])];
  const { status } = spawnSync(process.execPath, [...flags, ...program, ...args], {
    stdio: "inherit",
    env: { ...process.env, NODE_PATH: join(CHECKOUT, "node_modules") },
  });
  process.exitCode = status ?? 1;
}

async function buildBundle(outfile: string, mutant?: Mutant): Promise<string> {
  await build({
    entryPoints: [join(__dirname, "main.ts")],
    outfile,
    bundle: true,
    platform: "node",
    packages: "external",
    plugins: [lazyPackages, createSubstitution(mutant)],
  });
  return outfile;
}

/** @throws Error unless the words select one mutant that the model can run */
function findMutant(words: string): Mutant {
  const matches = MUTANTS.filter(({ name }) => name.includes(words));
  if (matches.length !== 1)
    throw new Error(
      `found ${matches.length} names with "${words}" in test/mutants/mutant-list.ts; expected one`,
    );
  const mutant = matches[0]!;
  if (!/\.tsx?$/.test(mutant.file))
    throw new Error(`the model does not run ${mutant.file}; use npm run mutants`);
  const count = readFileSync(join(CHECKOUT, mutant.file), "utf8").split(mutant.text).length - 1;
  if (count !== 1)
    throw new Error(`found the mutant's text ${count} times in ${mutant.file}; expected it once`);
  return mutant;
}

main(process.argv.slice(2)).catch((error: unknown) => {
  console.error((error as Error).message);
  process.exitCode = 1;
});
