/**
 * Installs node_modules as in package-lock.json. No install script runs, so this needs no compiler; the native
 * `zookeeper` client is built in a separate step. A copy is kept outside the checkout, so that the next fresh clone has
 * both within seconds.
 *
 * npm writes node_modules/.package-lock.json as its last action. Comparing that file with the lock file detects both an
 * interrupted install and a changed lock file, without a separate stamp that could go stale.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { getCacheDir, CHECKOUT } from "./paths.mjs";
import { createDirectoryAtomically, runLogged, SetupError, withSetupLock } from "./steps.mjs";

const MODULES = join(CHECKOUT, "node_modules");
const LOCK_FILE = join(CHECKOUT, "package-lock.json");
const CACHED_MODULES_PREFIX = "node_modules-";

export async function ensureNodeModules() {
  if (isInstalledAsLocked()) return "reused: node_modules, as package-lock.json has it";
  const cached = getCachedModulesDir();
  if (existsSync(cached)) {
    rmSync(MODULES, { recursive: true, force: true });
    await copyDirectory(cached, MODULES);
    return "copied from an earlier clone, as package-lock.json has it";
  }
  await runLogged("npm", ["ci", "--ignore-scripts", "--no-audit", "--no-fund"], {
    title: "npm ci",
    cwd: CHECKOUT,
    env: buildNpmEnvironment(),
    remedy: "It needs the npm registry.",
  });
  await replaceCachedModules();
  return "installed by npm ci";
}

/** Returns the path of the cached node_modules for the current lock file, Node version and platform. */
function getCachedModulesDir() {
  const { version, platform, arch } = process;
  const cacheKey = [readFileSync(LOCK_FILE, "utf8"), version, platform, arch].join("\n");
  return join(
    getCacheDir(),
    `${CACHED_MODULES_PREFIX}${createHash("sha256").update(cacheKey).digest("hex").slice(0, 12)}`,
  );
}

async function replaceCachedModules() {
  for (const name of readdirSync(getCacheDir()).filter((entry) => entry.startsWith(CACHED_MODULES_PREFIX)))
    rmSync(join(getCacheDir(), name), { recursive: true });
  await copyDirectory(MODULES, getCachedModulesDir());
}

/** Uses `cp`, which is ten times as fast as Node's copy and preserves the relative links in `.bin`. */
function copyDirectory(from, to) {
  return createDirectoryAtomically(to, async (directory) => {
    execFileSync("cp", ["-a", `${from}/.`, directory]);
  });
}

export async function ensureNativeClient() {
  if (canLoadNativeClient()) return "reused: zookeeper, the native client, loads";
  // package.json denies all install scripts, because an installation from a git URL would run them. The flag lifts that for
  // the two named packages only. ssh2 has optional native ciphers, which many users' installations build too.
  await runLogged("npm", ["rebuild", "--dangerously-allow-all-scripts", "zookeeper", "ssh2"], {
    title: "npm rebuild zookeeper",
    cwd: CHECKOUT,
    env: buildNpmEnvironment(),
  });
  if (!canLoadNativeClient())
    throw new SetupError("zookeeper, the native client, was built but does not load in this Node.");
  await withSetupLock("node_modules", replaceCachedModules);
  return "built zookeeper, the native client, for this Node";
}

function isInstalledAsLocked() {
  const installed = join(MODULES, ".package-lock.json");
  if (!existsSync(installed)) return false;
  const installedPackages = JSON.parse(readFileSync(installed, "utf8")).packages;
  const lockedPackages = JSON.parse(readFileSync(LOCK_FILE, "utf8")).packages;
  return Object.entries(lockedPackages).every(([path, entry]) => {
    // The empty path is the project itself.
    const mayBeAbsent = path === "" || entry.optional || entry.link;
    return mayBeAbsent || installedPackages[path]?.version === entry.version;
  });
}

/** Loads the client in a child process, because an incompatible native module can crash the process that loads it. */
function canLoadNativeClient() {
  try {
    execFileSync(process.execPath, ["-e", "require('zookeeper')"], { cwd: CHECKOUT, stdio: "ignore" });
    return true;
  } catch {
    return false;
  }
}

function buildNpmEnvironment() {
  // npm would inherit the level of `npm run --silent`, and leave the log of a failure empty.
  const env = { ...process.env, npm_config_loglevel: "notice" };
  const prefix = resolve(process.execPath, "../..");
  if (!existsSync(join(prefix, "include/node/node.h"))) return env;
  // Node's headers are next to Node itself, so npm need not download them. A Node with a shared libuv, such as that of
  // conda-forge, has uv.h one directory further up.
  return {
    ...env,
    npm_config_nodedir: prefix,
    CXXFLAGS: `${env.CXXFLAGS ?? ""} -I${join(prefix, "include")}`,
  };
}
