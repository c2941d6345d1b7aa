/**
 * Compiles each entry point into one file. Node spends more time on finding and reading some 600 modules than on running
 * them, and every Pulumi command starts two processes. Dependencies stay outside, so that users get their fixes.
 */
import { chmod, copyFile, readFile, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { dirname, join, relative } from "node:path";
import { CHECKOUT } from "./setup/paths.mjs";

/** The bundles by source file. The plugin for other languages runs the modules that tsc has written beside them. */
const BUNDLES = {
  "index.ts": "index.code.js",
  "components/index.ts": "components/index.code.js",
  "providers/server.ts": "providers/server.code.js",
  "providers/recovery-main.ts": "providers/recovery-main.bundle.js",
  "cli/pulumi-zookeeper.ts": "cli/pulumi-zookeeper.code.js",
};

/**
 * The files that users and Pulumi load, and the code that each loads once it has checked the version of Node. The check
 * cannot be part of that code, because Node parses a whole file before it runs the first line.
 */
const ENTRY_FILES = [
  { file: "index.js", code: "./index.code.js" },
  { file: "components/index.bundle.js", code: "./index.code.js" },
  { file: "providers/server.bundle.js", code: "./server.code.js" },
  { file: "cli/pulumi-zookeeper.bundle.js", code: "./pulumi-zookeeper.code.js", isCommand: true },
  { file: "cli/plugin/main.js", code: "./serve.js", isCommand: true },
];
const VERSION_CHECK = "node-version.cjs";

/** Many commands never use these dependencies, each of which takes 10 to 40 ms to load. */
const LAZY_PACKAGES = ["@rgrove/parse-xml", "diff", "semver", "ssh2", "xml2js", "yaml"];

/**
 * Lets Node keep the compiled code for the next process. Its default directory is below /tmp, where another user could plant code.
 * Node goes on without the cache if it cannot write there.
 */
const ENABLE_COMPILE_CACHE =
  'require("node:module").enableCompileCache(`${process.env.XDG_CACHE_HOME || `${require("node:os").homedir()}/.cache`}/pulumi-zookeeper/compiled`);';

export async function bundleEntryPoints() {
  // Imported only now, because a fresh checkout has no node_modules until it is set up.
  const { build } = await import("esbuild");
  await Promise.all(
    Object.entries(BUNDLES).map(([source, bundle]) =>
      build({
        absWorkingDir: CHECKOUT,
        entryPoints: [source],
        outfile: join("dist", bundle),
        bundle: true,
        packages: "external",
        // An error takes its name from its class.
        keepNames: true,
        platform: "node",
        target: "node26",
        logLevel: "error",
        plugins: [keepModuleDirectories(join(CHECKOUT, dirname(source))), loadOnFirstUse(LAZY_PACKAGES)],
      }),
    ),
  );
  await copyFile(join(CHECKOUT, "scripts", VERSION_CHECK), join(CHECKOUT, "dist", VERSION_CHECK));
  await Promise.all(ENTRY_FILES.map(writeEntryFile));
}

async function writeEntryFile({ file, code, isCommand }) {
  const check = `require("./${relative(dirname(file), VERSION_CHECK)}")`;
  // Node recognizes `module.exports = require(…)`, and offers that file's exports to an ES module's named imports.
  const lines = isCommand
    ? ["#!/usr/bin/env node", `${check}.exitIfUnsupported();`, ENABLE_COMPILE_CACHE, `require("${code}");`]
    : [`${check}.throwIfUnsupported();`, ENABLE_COMPILE_CACHE, `module.exports = require("${code}");`];
  const path = join(CHECKOUT, "dist", file);
  await writeFile(path, `${lines.join("\n")}\n`);
  if (isCommand) await chmod(path, 0o755);
}

/** An esbuild plugin that keeps each module's `__dirname` as it would be without a bundle, because its scripts are there. */
function keepModuleDirectories(entryDirectory) {
  return {
    name: "keep-module-directories",
    setup(bundler) {
      bundler.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
        const offset = JSON.stringify(relative(entryDirectory, dirname(path)));
        const source = await readFile(path, "utf8");
        return {
          contents: source.replaceAll("__dirname", `require("node:path").join(__dirname, ${offset})`),
          loader: "ts",
        };
      });
    },
  };
}

/** An esbuild plugin that replaces each of these packages with a module whose exports load it when they are first read. */
function loadOnFirstUse(packages) {
  const namespace = "load-on-first-use";
  const require = createRequire(import.meta.url);
  return {
    name: namespace,
    setup(bundler) {
      bundler.onResolve({ filter: /^[^./]/ }, ({ path, namespace: importer }) => {
        if (!packages.includes(path)) return undefined;
        return importer === namespace ? { path, external: true } : { path, namespace };
      });
      bundler.onLoad({ filter: /./, namespace }, ({ path }) => ({
        contents: `let loaded;
          for (const name of ${JSON.stringify(Object.keys(require(path)))})
            Object.defineProperty(exports, name, { enumerable: true, get: () => (loaded ??= require("${path}"))[name] });`,
      }));
    },
  };
}
