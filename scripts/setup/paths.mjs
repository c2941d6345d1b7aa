/**
 * The locations of everything that setup downloads and builds.
 *
 * The cache is outside the checkout, so that a fresh clone on the same machine is ready in a second. Each directory has
 * a version in its name, so that a newer checkout never uses an outdated build.
 */
import { createHash } from "node:crypto";
import { accessSync, constants, existsSync, readFileSync, statSync } from "node:fs";
import { homedir } from "node:os";
import { basename, delimiter, join, resolve } from "node:path";

export const CHECKOUT = resolve(import.meta.dirname, "../..");

/**
 * The Pulumi version that setup compiles if it cannot download an official build. Newer releases take 100 s more to
 * compile on two cores, because of a command that nothing here uses.
 */
export const PULUMI_VERSION = "3.206.0";
/** Must be compatible with the Go modules of PULUMI_VERSION. */
export const YAML_HOST_VERSION = "1.25.0";
/** The last release of the Node and Python language hosts that every module proxy still has. */
export const LANGUAGE_HOST_VERSION = "3.68.0";
/** The lab's default versions of the source and of ClickHouse. */
export const SOURCE_ZOOKEEPER = "3.4.14";
export const CLICKHOUSE_VERSION = "25.8";
/** The lab's default target. It repeats `RECOMMENDED_VERSION` in core/, because setup runs before it can load TypeScript. */
export const TARGET_ZOOKEEPER = "3.9.6";
/** The release that the published procedure installs. It repeats `PUBLISHED_PROCEDURE_VERSION` in test/lab/assets.ts. */
export const PUBLISHED_PROCEDURE_ZOOKEEPER = "3.7.1";
/** The variable in which the user may name an official `clickhouse` program. */
export const CLICKHOUSE_OVERRIDE_VARIABLE = "PULUMI_ZOOKEEPER_CLICKHOUSE";

/** `$XDG_CACHE_HOME/pulumi-zookeeper`, by default `~/.cache/pulumi-zookeeper`. */
export function getCacheDir() {
  return join(process.env.XDG_CACHE_HOME || join(homedir(), ".cache"), "pulumi-zookeeper");
}

/** The Pulumi CLI, its language host for Node and its dynamic-provider plugin, built from Go modules. */
export const getBuiltPulumiDir = () => join(getCacheDir(), `pulumi-${PULUMI_VERSION}-1`);

/** The file that records which Pulumi CLI setup selected, as `{ bin, origin, version }`. */
export const getPulumiChoiceFile = () => join(getCacheDir(), "pulumi.json");

/**
 * Debian's packages, unpacked and not installed. `base`, `clickhouse` and `clock` are layers of a lab host's disk. The
 * tests run `monitoring` directly from this directory.
 */
export const getLabPackagesDir = () => join(getCacheDir(), "lab-packages-1");
export const getZooKeeperDir = () => join(getCacheDir(), "zookeeper-5");

/** The unpacked Debian `zookeeper` package, whose shell scripts are used for every ZooKeeper version. */
export const getZooKeeperScriptsDir = () => join(getZooKeeperDir(), "scripts");

/**
 * Returns the paths of the source's or target's ZooKeeper. For the source `release` is a directory, for the target a
 * tarball with its `.sha512` next to it. `home` is its path on the hosts. The archive of its classes is valid only for
 * that path.
 * @param {{ side: "source" | "target", version: string }} which
 */
export function getZooKeeperReleasePaths({ side, version }) {
  const directory = join(getZooKeeperDir(), `${side}-${version}`);
  const classes = join(directory, "classes.jsa");
  if (side === "source") {
    const home = `/opt/zookeeper-${version}`;
    return { version, folder: directory, classes, home, release: join(directory, basename(home)) };
  }
  const home = `/opt/zookeeper/apache-zookeeper-${version}-bin`;
  return { version, folder: directory, classes, home, release: join(directory, `${basename(home)}.tar.gz`) };
}

/**
 * Returns the `clickhouse` binary from the environment, if set. It replaces only the default version, whatever its own
 * version is.
 */
export function getClickHouseOverride(version) {
  if (version !== CLICKHOUSE_VERSION) return undefined;
  return process.env[CLICKHOUSE_OVERRIDE_VARIABLE] || undefined;
}

/** Returns the overlay layer for 18.16, and the directory of the `clickhouse` binary for other versions. */
export function getClickHouseDir(version) {
  if (version === "18.16") return join(getLabPackagesDir(), "clickhouse");
  const official = getClickHouseOverride(version);
  if (official === undefined) return join(getCacheDir(), `clickhouse-${version}-1`);
  const file = statSync(official, { throwIfNoEntry: false });
  const identity = createHash("sha256").update(`${file?.ino} ${file?.size} ${file?.mtimeMs}`);
  return join(getCacheDir(), `clickhouse-official-${identity.digest("hex").slice(0, 12)}`);
}

/** The package lists with which setup downloads Debian's packages. */
export const getAptDir = () => join(getCacheDir(), "apt");
export const getLogDir = () => join(getCacheDir(), "logs");

/** The PATH of the lab's hosts, which see this machine's programs. */
export const HOST_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/** The CLI, and the program that it needs for TypeScript. */
export const PULUMI_PROGRAMS = ["pulumi", "pulumi-language-nodejs"];

/**
 * Directory of the `pulumi` executable; undefined until setup has run. The directory must come first on PATH, because it
 * also holds the plugins.
 */
export function findPulumiBinDir() {
  if (!existsSync(getPulumiChoiceFile())) return undefined;
  const { bin } = JSON.parse(readFileSync(getPulumiChoiceFile(), "utf8"));
  return PULUMI_PROGRAMS.every((name) => isExecutable(join(bin, name))) ? bin : undefined;
}

/**
 * Collects the paths as JSON-compatible data, for code that cannot import an ES module: `node scripts/setup/paths.mjs
 * [SOURCE TARGET]`.
 */
export function collectPaths(sourceVersion, targetVersion) {
  return {
    cache: getCacheDir(),
    pulumiBin: findPulumiBinDir() ?? null,
    labPackages: getLabPackagesDir(),
    clickhouse: Object.fromEntries(
      ["25.8", "24.8", "18.16"].map((version) => [version, getClickHouseDir(version)]),
    ),
    source: getZooKeeperReleasePaths({ side: "source", version: sourceVersion || SOURCE_ZOOKEEPER }),
    target: getZooKeeperReleasePaths({ side: "target", version: targetVersion || TARGET_ZOOKEEPER }),
  };
}

/** This process's environment, with Pulumi's directory first on PATH and without Pulumi's messages about updates. */
export function addPulumiToEnv(env = process.env) {
  const bin = findPulumiBinDir();
  const pulumiEnv = { ...env, PULUMI_SKIP_UPDATE_CHECK: "true" };
  if (bin) pulumiEnv.PATH = `${bin}${delimiter}${env.PATH ?? ""}`;
  return pulumiEnv;
}

/** Full path of a program on PATH, or undefined. `node_modules/.bin` is left out: npm puts launchers there. */
export function findExecutable(program) {
  const directories = `${process.env.PATH ?? ""}${delimiter}/usr/sbin${delimiter}/sbin`.split(delimiter);
  return directories
    .filter((directory) => directory && !directory.includes("node_modules"))
    .map((directory) => join(directory, program))
    .find(isExecutable);
}

export function isExecutable(path) {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

if (import.meta.main) {
  console.log(JSON.stringify(collectPaths(...process.argv.slice(2)), null, 2));
}
