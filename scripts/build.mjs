/**
 * Compiles the package into dist/, unless dist/ was built from the same sources. As the script `prepare`, this also runs on the
 * machine of a user who installs from a git URL, so it may need nothing but Node and node_modules.
 */
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { bundleEntryPoints } from "./bundle.mjs";
import { CHECKOUT } from "./setup/paths.mjs";
import { runMain, setUp } from "./setup.mjs";

const require = createRequire(import.meta.url);
const { hashSources } = require("./sources-hash.cjs");
const stamp = join(CHECKOUT, "dist/.sources");

await runMain(async () => {
  await setUp("unit");
  const hash = hashSources();
  if (existsSync(stamp) && readFileSync(stamp, "utf8") === hash) {
    console.log("build: reused dist/, it is up to date");
    return;
  }
  removeOrphanedModules();
  const tsc = join(CHECKOUT, "node_modules/typescript-native/bin/tsc");
  const { status } = spawnSync(process.execPath, [tsc, "-p", "tsconfig.build.json"], {
    cwd: CHECKOUT,
    stdio: "inherit",
  });
  if (status !== 0) {
    process.exitCode = 1;
    return;
  }
  copyHostScripts();
  await bundleEntryPoints();
  writeFileSync(stamp, hash);
  console.log("build: compiled dist/");
});

/**
 * Deletes the compiled modules whose source is gone, which the compiler leaves behind. Once `name.ts` has become a folder, the
 * old `name.js` would be loaded instead of `name/index.js`.
 */
function removeOrphanedModules() {
  const dist = join(CHECKOUT, "dist");
  if (!existsSync(dist)) return;
  for (const file of readdirSync(dist, { recursive: true })) {
    if (!file.endsWith(".d.ts")) continue;
    const name = file.slice(0, -".d.ts".length);
    const hasSource = [".ts", ".tsx"].some((extension) => existsSync(join(CHECKOUT, name + extension)));
    if (hasSource) continue;
    for (const extension of [".js", ".d.ts"]) rmSync(join(dist, name + extension), { force: true });
  }
}

/** Copies the host scripts into dist/, because the compiled modules load them relative to their own location. */
function copyHostScripts() {
  const isDirectoryOrScript = (path) => statSync(path).isDirectory() || /\.(sh|awk|py)$/.test(path);
  for (const directory of ["cli", "core"])
    cpSync(join(CHECKOUT, directory), join(CHECKOUT, "dist", directory), {
      recursive: true,
      filter: isDirectoryOrScript,
    });
}
