/**
 * Where set-up keeps what it made, for set-up itself and for everything that uses it.
 *
 * All of it is outside the checkout, so that a fresh clone on the same machine is ready in a second. Each part has its
 * version in its name, so that a newer checkout never uses what an older one built.
 */
import { createHash } from "node:crypto";
import { accessSync, constants, existsSync, readFileSync, statSync } from "node:fs";
import { homedir } from "node:os";
import { basename, delimiter, dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

export const CHECKOUT = resolve(dirname(fileURLToPath(import.meta.url)), "../..");

/**
 * What set-up builds where it cannot download the vendor's build. Newer releases take 100 s more to compile on two
 * cores, because of a command that nothing here uses.
 */
export const PULUMI_VERSION = "3.206.0";
/** It must fit the CLI's packages. */
export const YAML_HOST_VERSION = "1.25.0";
/** The last release of the hosts for Node and Python that every module proxy still has. */
export const LANGUAGE_HOST_VERSION = "3.68.0";
/** The lab's default versions. */
export const SOURCE_ZOOKEEPER = "3.4.14";
export const TARGET_ZOOKEEPER = "3.7.1";
export const CLICKHOUSE_VERSION = "25.8";
/** The variable in which the user may name an official `clickhouse` program. */
export const OWN_CLICKHOUSE = "PULUMI_ZOOKEEPER_CLICKHOUSE";

/** `$XDG_CACHE_HOME/pulumi-zookeeper`, by default `~/.cache/pulumi-zookeeper`. */
export function cacheDir() {
  return join(process.env.XDG_CACHE_HOME || join(homedir(), ".cache"), "pulumi-zookeeper");
}

/** The Pulumi CLI, its language host for Node and its dynamic-provider plugin, built from Go modules. */
export const builtPulumiDir = () => join(cacheDir(), `pulumi-${PULUMI_VERSION}-1`);
/** Which Pulumi set-up chose: `{ bin, origin, version }`. */
export const pulumiChoiceFile = () => join(cacheDir(), "pulumi.json");
/**
 * Debian's packages, unpacked and not installed. `base`, `clickhouse` and `clock` are layers of a lab host's disk. The
 * tests run `monitoring` directly from this folder.
 */
export const labPackagesDir = () => join(cacheDir(), "lab-packages-1");
export const zookeeperDir = () => join(cacheDir(), "zookeeper-5");
/** The scripts of Debian's package, for every version. */
export const zookeeperScriptsDir = () => join(zookeeperDir(), "scripts");
/**
 * A ZooKeeper for one side of the lab. For the source it is a folder, for the target a tarball with its `.sha512` next
 * to it. `home` is its path on the hosts. The archive of its classes is valid only for that path.
 * @param {{ side: "source" | "target", version: string }} which
 */
export function zookeeperRelease({ side, version }) {
  const folder = join(zookeeperDir(), `${side}-${version}`);
  const classes = join(folder, "classes.jsa");
  if (side === "source") {
    const home = `/opt/zookeeper-${version}`;
    return { version, folder, classes, home, release: join(folder, basename(home)) };
  }
  const home = `/opt/zookeeper/apache-zookeeper-${version}-bin`;
  return { version, folder, classes, home, release: join(folder, `${basename(home)}.tar.gz`) };
}
/** The program that the user has named. It takes the place of the default version, whichever version it is. */
export const officialClickHouse = (version) =>
  (version === CLICKHOUSE_VERSION && process.env[OWN_CLICKHOUSE]) || undefined;
/** For 18.16, a layer of a host's disk. For the others, the folder of the program `clickhouse`. */
export function clickhouseDir(version) {
  if (version === "18.16") return join(labPackagesDir(), "clickhouse");
  const official = officialClickHouse(version);
  if (official === undefined) return join(cacheDir(), `clickhouse-${version}-1`);
  const file = statSync(official, { throwIfNoEntry: false });
  const identity = createHash("sha256").update(`${file?.ino} ${file?.size} ${file?.mtimeMs}`);
  return join(cacheDir(), `clickhouse-official-${identity.digest("hex").slice(0, 12)}`);
}
export const logDir = () => join(cacheDir(), "logs");

/** The CLI, and the program that it needs for TypeScript. */
export const PULUMI_PROGRAMS = ["pulumi", "pulumi-language-nodejs"];

/**
 * Folder of the `pulumi` executable; undefined until set-up has run. It must lead PATH, because the plugins are in it.
 */
export function pulumiBinDir() {
  if (!existsSync(pulumiChoiceFile())) return undefined;
  const { bin } = JSON.parse(readFileSync(pulumiChoiceFile(), "utf8"));
  return PULUMI_PROGRAMS.every((name) => isExecutable(join(bin, name))) ? bin : undefined;
}

/**
 * Everything above as data, for code that cannot import an ES module: `node scripts/setup/paths.mjs [SOURCE TARGET]`.
 */
export function allPaths(sourceVersion, targetVersion) {
  return {
    cache: cacheDir(),
    pulumiBin: pulumiBinDir() ?? null,
    labPackages: labPackagesDir(),
    clickhouse: Object.fromEntries(["25.8", "24.8", "18.16"].map((one) => [one, clickhouseDir(one)])),
    source: zookeeperRelease({ side: "source", version: sourceVersion || SOURCE_ZOOKEEPER }),
    target: zookeeperRelease({ side: "target", version: targetVersion || TARGET_ZOOKEEPER }),
  };
}

/** This process's environment, with Pulumi's folder first on PATH and without Pulumi's messages about updates. */
export function withPulumi(env = process.env) {
  const bin = pulumiBinDir();
  return {
    ...env,
    PULUMI_SKIP_UPDATE_CHECK: "true",
    ...(bin ? { PATH: `${bin}${delimiter}${env.PATH ?? ""}` } : {}),
  };
}

/** Full path of a program on PATH, or undefined. `node_modules/.bin` is left out: npm puts launchers there. */
export function onPath(program) {
  const folders = `${process.env.PATH ?? ""}${delimiter}/usr/sbin${delimiter}/sbin`.split(delimiter);
  return folders
    .filter((folder) => folder && !folder.includes("node_modules"))
    .map((folder) => join(folder, program))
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

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  console.log(JSON.stringify(allPaths(...process.argv.slice(2)), null, 2));
}
