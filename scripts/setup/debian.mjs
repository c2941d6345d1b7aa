/**
 * Debian's packages for the lab and the tests: sshd, sudo, Prometheus, ClickHouse 18.16. Each part is unpacked into its own
 * directory.
 *
 * The packages are not installed, because that would start services and add users on the machine that runs the lab. The
 * lab copies the directories onto its hosts' own disks. Downloading needs no root, because apt keeps its package lists in
 * the cache.
 */
import { cpSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execFileSync } from "node:child_process";
import * as paths from "./paths.mjs";
import { createDirectoryAtomically, runLogged, SetupError, withSetupLock } from "./steps.mjs";

/**
 * The layers of the hosts' disks. Each group is unpacked into its own directory, so that a host gets only what its role
 * needs.
 */
const HOST_PACKAGES = {
  base: ["openssh-server", "openssh-sftp-server", "sudo", "procps"],
  // The tests use libfaketime to skew a host's clock.
  clock: ["libfaketime"],
  // The firewall keeps clients away from the new servers while they replicate.
  firewall: ["nftables", "iptables"],
};
/** Groups that the tests run on this machine, directly from their directories. */
const TEST_PACKAGES = {
  // Checks the alert rules and the dashboard.
  monitoring: ["prometheus", "prometheus-node-exporter"],
  // Opens the HTML reports.
  browser: ["chromium-headless-shell", "fonts-dejavu-core"],
};
/** Groups that only some labs and tests need. {@link ensureOptionalPackages} downloads each on first use. */
const OPTIONAL_PACKAGES = {
  kerberos: ["krb5-kdc", "krb5-admin-server"],
  supervisors: ["supervisor", "runit"],
  zookeeperd: ["zookeeperd"],
  docker: ["docker.io"],
  ufw: ["ufw"],
  firewalld: ["firewalld"],
  dns: ["dnsmasq-base"],
  qemu: ["qemu-system-x86", "qemu-system-common", "qemu-system-data", "seabios"],
  mmdebstrap: ["mmdebstrap"],
};
/** Optional groups from Debian 11, without the dependencies that Debian 12 has too. */
const DEBIAN_11_PACKAGES = {
  "old-nftables": ["nftables", "libnftables1"],
  "old-python": ["python2.7-minimal", "libpython2.7-minimal", "libpython2.7-stdlib", "libffi7"],
};
/** Since Debian 12 these directories are symlinks into /usr, which a real directory in an overlay layer would hide. */
const MERGED_INTO_USR = ["bin", "sbin", "lib", "lib64"];

/** Whether this process has run `apt-get update`. */
let listsAreFresh = false;

/** Installs packages on this machine, which needs root. */
export async function installSystemPackages(packages) {
  await spawnAptGet(["update"], "apt-get update");
  await spawnAptGet(["install", "-y", "--no-install-recommends", ...packages], "installing system packages");
}

/** @param {{ forTests: boolean }} options whether to include what only the tests use */
export async function ensureLabPackages({ forTests }) {
  const packagesByGroup = forTests ? { ...HOST_PACKAGES, ...TEST_PACKAGES } : HOST_PACKAGES;
  const missing = Object.keys(packagesByGroup).filter(
    (group) => !existsSync(join(paths.getLabPackagesDir(), group)),
  );
  if (missing.length === 0) return `reused: Debian's packages for ${Object.keys(packagesByGroup).join(", ")}`;
  for (const group of missing) {
    await createDirectoryAtomically(join(paths.getLabPackagesDir(), group), (directory) =>
      downloadAndUnpack(directory, packagesByGroup[group]),
    );
  }
  return `unpacked Debian's packages for ${missing.join(", ")} (nothing installed, nothing started)`;
}

/** Unpacks ClickHouse 18.16 into `directory`. */
export function unpackClickHouse(directory) {
  return downloadAndUnpack(directory, ["clickhouse-common", "clickhouse-server", "clickhouse-client"]);
}

/** @returns the directory into which the group is unpacked */
export async function ensureOptionalPackages(group) {
  const directory = join(paths.getLabPackagesDir(), group);
  if (!existsSync(directory))
    await createDirectoryAtomically(directory, (temporary) =>
      group in DEBIAN_11_PACKAGES
        ? unpackFromDebian11(temporary, DEBIAN_11_PACKAGES[group])
        : downloadAndUnpack(temporary, OPTIONAL_PACKAGES[group]),
    );
  return directory;
}

/** Returns the URL from which this machine's apt takes Debian. */
export async function findDebianMirror() {
  // `indextargets` reports only lists that have been downloaded, and a fresh machine has none.
  await updatePackageLists();
  const query = ["indextargets", "--format", "$(REPO_URI)", "Label: Debian", "Created-By: Packages"];
  return execFileSync("apt-get", [...query, ...getPrivateListOptions()], { encoding: "utf8" }).split("\n")[0];
}

/** Unpacks packages from Debian 11 on this machine's mirror, with package lists of its own. */
async function unpackFromDebian11(directory, packages) {
  const archives = join(directory, ".archives");
  mkdirSync(join(archives, "lists/partial"), { recursive: true });
  const mirror = await findDebianMirror();
  const keyring = "/usr/share/keyrings/debian-archive-keyring.gpg";
  writeFileSync(join(archives, "sources.list"), `deb [signed-by=${keyring}] ${mirror} bullseye main\n`);
  const options = Object.entries({
    "Dir::Etc::SourceList": join(archives, "sources.list"),
    "Dir::Etc::SourceParts": "/dev/null",
    "Dir::State::Lists": join(archives, "lists"),
    "Dir::Cache": archives,
  }).flatMap(([name, value]) => ["-o", `${name}=${value}`]);
  await runAptGet([...options, "update"], "reading the package lists of Debian 11");
  const names = packages.map((name) => `${name}/bullseye`);
  await runAptGet([...options, "download", ...names], `downloading ${packages[0]} of Debian 11`, archives);
  unpackDebs(archives, directory);
  rmSync(archives, { recursive: true });
}

/**
 * Returns the path of a program from PATH, or else unpacks Debian's package of the same name and returns its path
 * there.
 */
export async function ensureDebianProgram(name) {
  const installed = paths.findExecutable(name);
  if (installed) return installed;
  const directory = join(paths.getCacheDir(), `${name}-1`);
  if (!existsSync(directory)) {
    if (!paths.findExecutable("apt-get"))
      throw new SetupError(`There is no ${name} on PATH. Install it, or run this on Debian.`);
    await createDirectoryAtomically(directory, (temporary) => downloadAndUnpack(temporary, [name]));
  }
  return join(directory, "usr/bin", name);
}

/** Unpacks Debian's `zookeeper` package into `directory`: only its scripts are used. */
export async function unpackZooKeeperScripts(directory) {
  const archives = join(directory, "archives");
  mkdirSync(archives, { recursive: true });
  await runAptGet(["download", "zookeeper"], "downloading Debian's zookeeper package", archives);
  unpackDebs(archives, directory);
}

/**
 * Downloads the packages, and those of their dependencies that this machine does not have. With `--reinstall`, it also
 * downloads packages that are installed here.
 */
async function downloadAndUnpack(directory, packages) {
  const archives = join(directory, ".archives");
  mkdirSync(join(archives, "partial"), { recursive: true });
  const downloadOptions = ["-y", "--download-only", "--reinstall", "--no-install-recommends"];
  const cacheOptions = ["-o", `Dir::Cache::archives=${archives}`];
  await runAptGet(
    ["install", ...downloadOptions, ...cacheOptions, ...packages],
    `downloading ${packages[0]} and related packages`,
  );
  unpackDebs(archives, directory);
  rmSync(archives, { recursive: true });
  for (const unneeded of ["usr/share/doc", "usr/share/man", "usr/share/locale"]) {
    rmSync(join(directory, unneeded), { recursive: true, force: true });
  }
}

function unpackDebs(archives, directory) {
  for (const file of readdirSync(archives).filter((name) => name.endsWith(".deb"))) {
    execFileSync("dpkg-deb", ["--extract", join(archives, file), directory], { stdio: "ignore" });
  }
  for (const name of MERGED_INTO_USR) {
    const real = join(directory, name);
    if (!existsSync(real)) continue;
    cpSync(real, join(directory, "usr", name), {
      recursive: true,
      verbatimSymlinks: true,
      preserveTimestamps: true,
    });
    rmSync(real, { recursive: true });
  }
}

/** Runs apt-get without root, on the package lists in the cache. `title` names the step in the log and in errors. */
async function runAptGet(args, title, cwd) {
  await updatePackageLists();
  await spawnAptGet([...getPrivateListOptions(), ...args], title, cwd);
}

async function updatePackageLists() {
  if (listsAreFresh) return;
  for (const name of ["lists", "archives"])
    mkdirSync(join(paths.getAptDir(), name, "partial"), { recursive: true });
  await spawnAptGet([...getPrivateListOptions(), "update"], "apt-get update");
  listsAreFresh = true;
}

/** Keeps apt out of the system's directories. Only root may take dpkg's lock, so a setup lock takes its place. */
function getPrivateListOptions() {
  return [
    `Dir::State::Lists=${join(paths.getAptDir(), "lists")}`,
    `Dir::Cache=${paths.getAptDir()}`,
    // Container images turn this cache off, and every call then parses the lists again.
    "Dir::Cache::pkgcache=pkgcache.bin",
    "Debug::NoLocking=true",
    "Acquire::Languages=none",
    "Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false",
  ].flatMap((setting) => ["-o", setting]);
}

/** Runs apt-get with its output in a log. Unless `args` say otherwise, it uses the system's package lists. */
function spawnAptGet(args, title, cwd) {
  const settings = ["APT::Sandbox::User=root", "Dpkg::Use-Pty=0", "Acquire::http::Timeout=20"];
  return withSetupLock("apt", () =>
    runLogged("apt-get", [...settings.flatMap((setting) => ["-o", setting]), ...args], {
      title,
      cwd,
      env: { ...process.env, DEBIAN_FRONTEND: "noninteractive" },
      remedy: "It needs a Debian mirror that answers: see /etc/apt/sources.list.",
    }),
  );
}
