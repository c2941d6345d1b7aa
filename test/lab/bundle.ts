/** Compiles each program into one file, because a program takes more than a second to start from its sources. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { build, type Plugin } from "esbuild";

/**
 * Compiles each `NAME.ts` to `NAME.cjs` in `directory`, which must be inside the checkout so that external packages
 * resolve at run time.
 * @param externalPackages packages to load from node_modules instead of bundling them
 */
export async function bundlePrograms(
  programs: readonly string[],
  directory: string,
  externalPackages: readonly string[],
): Promise<void> {
  mkdirSync(directory, { recursive: true });
  const staging = mkdtempSync(join(directory, "half-"));
  await build({
    entryPoints: [...programs],
    bundle: true,
    platform: "node",
    target: "node26",
    logLevel: "error",
    external: [...externalPackages],
    outdir: staging,
    outExtension: { ".js": ".cjs" },
    plugins: [keepSourceDirectory],
  });
  // Rename the files into place, because another process may be starting from the old ones.
  for (const file of readdirSync(staging)) renameSync(join(staging, file), join(directory, file));
  rmSync(staging, { recursive: true });
}

/**
 * An esbuild plugin that replaces `__dirname` in core/ with the source directory, where those modules find their
 * scripts.
 */
const keepSourceDirectory: Plugin = {
  name: "keep-source-directory",
  setup(bundler) {
    bundler.onLoad({ filter: /\/core\/.*\.ts$/ }, ({ path }) => ({
      contents: readFileSync(path, "utf8").replaceAll("__dirname", JSON.stringify(dirname(path))),
      loader: "ts",
    }));
  },
};
