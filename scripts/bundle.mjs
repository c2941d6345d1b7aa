/**
 * Compiles each entry point into one file. Node spends more time on finding and reading some 600 modules than on running
 * them, and every Pulumi command starts two processes. Dependencies stay outside, so that users get their fixes.
 */
import { readFile } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import { CHECKOUT } from "./setup/paths.mjs";

/** The bundles by source file. The plugin for other languages runs the modules that tsc has written beside them. */
const BUNDLES = {
  "index.ts": "index.js",
  "components/index.ts": "components/index.bundle.js",
  "providers/server.ts": "providers/server.bundle.js",
  "providers/recovery-main.ts": "providers/recovery-main.bundle.js",
  "cli/pulumi-zookeeper.ts": "cli/pulumi-zookeeper.bundle.js",
};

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
        plugins: [keepModuleDirectories(join(CHECKOUT, dirname(source)))],
      }),
    ),
  );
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
