/**
 * Assembles two ZooKeeper releases from their published jars, one as the lab's source and one as its target. By hand:
 * `node scripts/setup/zookeeper.mjs SOURCE_VERSION TARGET_VERSION`.
 *
 * The source is a directory, as on a host that was set up long ago. The target is a tarball with the published layout. We
 * use jars because they are in every Maven repository, while many machines cannot reach the site of the release
 * tarballs. The scripts are ZooKeeper's own, from Debian's package. Only `zkEnv.sh` is ours, because Debian's works
 * only with Debian's paths. Ours finds conf/ and lib/ next to bin/, like the published one.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { basename, join } from "node:path";
import { unpackZooKeeperScripts } from "./debian.mjs";
import * as paths from "./paths.mjs";
import { withSetupLock, createDirectoryAtomically, runLogged, SetupError } from "./steps.mjs";
import { getMapRootOptions } from "./user-namespace.mjs";
import { fetchZooKeeperJars, usesLogback } from "./zookeeper-jars.mjs";

const SCRIPTS = ["zkServer.sh", "zkCli.sh", "zkCleanup.sh"];
const OWN_FILES_DIR = join(paths.CHECKOUT, "scripts/setup/zookeeper-files");

export async function ensureZooKeeperReleases(
  source = paths.SOURCE_ZOOKEEPER,
  target = paths.TARGET_ZOOKEEPER,
) {
  const releases = [
    { side: "source", version: source },
    { side: "target", version: target },
  ];
  const missing = releases.filter((release) => !existsSync(paths.getZooKeeperReleasePaths(release).folder));
  if (missing.length === 0) return `reused: ZooKeeper ${source} and ${target} are in the cache`;
  if (!existsSync(paths.getZooKeeperScriptsDir())) {
    await createDirectoryAtomically(paths.getZooKeeperScriptsDir(), unpackZooKeeperScripts);
  }
  for (const release of missing) await buildRelease(release);
  return `assembled ZooKeeper ${missing.map(({ side, version }) => `${version} (${side})`).join(" and ")}`;
}

/** The release is added to the cache only after its server has started and answered once. */
async function buildRelease({ side, version }) {
  const releasePaths = paths.getZooKeeperReleasePaths({ side, version });
  await createDirectoryAtomically(releasePaths.folder, async (directory) => {
    const work = join(directory, ".work");
    mkdirSync(work);
    const release = join(side === "source" ? directory : work, basename(releasePaths.home));
    await assembleRelease(release, version, work);
    await writeClassDataArchive(
      release,
      releasePaths.home,
      work,
      join(directory, basename(releasePaths.classes)),
    );
    if (side === "target") packTarball(release, join(directory, basename(releasePaths.release)));
    rmSync(work, { recursive: true });
  });
}

async function assembleRelease(release, version, work) {
  const bin = join(release, "bin");
  const conf = join(release, "conf");
  const debianDir = paths.getZooKeeperScriptsDir();
  mkdirSync(bin, { recursive: true });
  mkdirSync(conf);
  for (const script of SCRIPTS) {
    copyFileSync(join(debianDir, "usr/share/zookeeper/bin", script), join(bin, script));
    chmodSync(join(bin, script), 0o755);
  }
  copyFileSync(join(OWN_FILES_DIR, "zkEnv.sh"), join(bin, "zkEnv.sh"));
  chmodSync(join(bin, "zkEnv.sh"), 0o755);
  const logging = usesLogback(version) ? "logback.xml" : "log4j.properties";
  copyFileSync(join(OWN_FILES_DIR, logging), join(conf, logging));
  const example = join(debianDir, "etc/zookeeper/conf_example");
  copyFileSync(join(example, "zoo.cfg"), join(conf, "zoo_sample.cfg"));
  copyFileSync(join(example, "configuration.xsl"), join(conf, "configuration.xsl"));
  cpSync(await fetchZooKeeperJars(version, work), join(release, "lib"), { recursive: true });
  const jar = `zookeeper-${version}.jar`; // beside lib/, where 3.4 has it
  if (version.startsWith("3.4.")) renameSync(join(release, "lib", jar), join(release, jar));
  writeFileSync(
    join(release, "README.md"),
    `ZooKeeper ${version}, assembled from its published jars and Debian's scripts for the lab of pulumi-zookeeper.\n`,
  );
  // Fix the modification times, because Java ignores the class data archive if the jars' times have changed.
  execFileSync("find", [release, "-exec", "touch", "--date=@0", "{}", "+"]);
}

/**
 * Writes the archive of the classes for this machine's Java. A different JVM ignores the archive, and the servers still
 * start.
 */
async function writeClassDataArchive(release, home, scratch, archive) {
  const script = join(OWN_FILES_DIR, "archive-classes.sh");
  const namespaces = "--net --mount-proc --pid --fork --kill-child".split(" ");
  await runLogged(
    "unshare",
    [...getMapRootOptions(), ...namespaces, script, release, home, scratch, archive],
    {
      title: `starting ${basename(home)} once`,
      // The script must find the same Java as the hosts.
      env: { PATH: paths.HOST_PATH },
      timeoutMs: 180_000,
      remedy: "It needs what the lab needs: namespaces and overlay mounts, and Java 13 or newer.",
    },
  );
}

/** Makes the same bytes on every machine, as far as tar and gzip allow it, because the tests also use the checksum. */
function packTarball(release, tarball) {
  const reproducibleOptions = ["--sort=name", "--owner=0", "--group=0", "--numeric-owner"];
  const uncompressed = tarball.replace(/\.gz$/, "");
  execFileSync("tar", [
    ...reproducibleOptions,
    "-cf",
    uncompressed,
    "-C",
    join(release, ".."),
    basename(release),
  ]);
  execFileSync("gzip", ["--no-name", uncompressed]);
  const sum = createHash("sha512").update(readFileSync(tarball)).digest("hex");
  writeFileSync(`${tarball}.sha512`, `${sum}  ${basename(tarball)}\n`);
}

if (import.meta.main) {
  try {
    console.log(await withSetupLock("lab", () => ensureZooKeeperReleases(...process.argv.slice(2))));
  } catch (error) {
    console.error(error instanceof SetupError ? error.message : error);
    process.exitCode = 1;
  }
}
