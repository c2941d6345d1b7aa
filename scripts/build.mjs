/** Compiles the package into dist/, unless dist/ was built from the same sources. */
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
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

/** Copies the host scripts into dist/, because the compiled modules load them relative to their own location. */
function copyHostScripts() {
  const isDirectoryOrScript = (path) => statSync(path).isDirectory() || /\.(sh|awk|py)$/.test(path);
  for (const directory of ["cli", "core"])
    cpSync(join(CHECKOUT, directory), join(CHECKOUT, "dist", directory), {
      recursive: true,
      filter: isDirectoryOrScript,
    });
}
