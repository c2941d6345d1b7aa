/**
 * Bundles `main.ts` with the substitutes in place of the modules that they replace, and runs it. This avoids Jest's
 * sandbox, which slows the product down.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { build, type Plugin } from "esbuild";
import { SUBSTITUTES } from "../substitutes";

const CHECKOUT = join(__dirname, "../../../..");

const substitution: Plugin = {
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
      // The product reads its shell scripts from the directory of each module.
      const contents = readFileSync(path, "utf8").replaceAll("__dirname", JSON.stringify(dirname(path)));
      return { contents, loader: "default" };
    });
  },
};

async function main(): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), "pulumi-zookeeper-explorer-"));
  const outfile = join(directory, "explorer.js");
  // Outlive ^C, which the child receives too, to remove the bundle.
  process.on("SIGINT", () => undefined);
  try {
    await build({
      entryPoints: [join(__dirname, "main.ts")],
      outfile,
      bundle: true,
      platform: "node",
      packages: "external",
      plugins: [substitution],
    });
    // A larger young generation saves most of the garbage collections.
    const { status } = spawnSync(
      process.execPath,
      ["--max-semi-space-size=64", outfile, ...process.argv.slice(2)],
      {
        stdio: "inherit",
        env: { ...process.env, NODE_PATH: join(CHECKOUT, "node_modules") },
      },
    );
    process.exitCode = status ?? 1;
  } finally {
    rmSync(directory, { recursive: true });
  }
}

void main();
