/**
 * The lab's ClickHouse servers. Set-up makes the default version. The first lab that needs another one makes that. By
 * hand: `node scripts/setup/clickhouse.mjs VERSION…`.
 *
 * 25.8 and 24.8 come from `chdb`, ClickHouse's own package for Python, because many machines reach a package index but
 * not the vendor's site. Its shared object holds the whole program and exports `main`, so it only needs a launcher. It
 * has no Keeper, and its client prints no rows. 18.16 is Debian's package.
 *
 * If `PULUMI_ZOOKEEPER_CLICKHOUSE` names an official `clickhouse` program, that takes the place of the default version.
 */
import { execFileSync } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { unpackClickHouse } from "./debian.mjs";
import * as paths from "./paths.mjs";
import { alone, makeFolder, run, SetupStop } from "./steps.mjs";

/** The release of chdb for each version, with the SHA-256 of its wheels. Later releases no longer hold the server. */
const CHDB = {
  25.8: {
    release: "3.7.2",
    x64: "c119f0830c12438a4e4b60b8370859ba50992e8b1b01a8c681e1c57eeb2dc82d",
    arm64: "605f121162b55bb3944af07c56a6f2290110b8f298c888047457c70105a0667b",
  },
  24.8: {
    release: "3.2.0",
    x64: "4f86fbcfca16ab9f6a4c9bbf824aa28b64ad57f572fe6d9ef342f864643e83f1",
    arm64: "26e07867822d91dba58d38371baa32f64709592a7856e8e057527cf954a447d0",
  },
};
const PLATFORMS = { x64: "manylinux2014_x86_64", arm64: "manylinux2014_aarch64" };
const OR_OFFICIAL = `Or name an official clickhouse program in ${paths.OWN_CLICKHOUSE}.`;

/** @returns {Promise<string>} the line of set-up */
export async function clickhouseServer(version = paths.CLICKHOUSE_VERSION) {
  const official = paths.officialClickHouse(version);
  if (official !== undefined && !(paths.isExecutable(official) && statSync(official).isFile())) {
    throw new SetupStop(
      `${paths.OWN_CLICKHOUSE}: found "${official}"; expected the path of a clickhouse program. Correct it, or unset it.`,
    );
  }
  const folder = paths.clickhouseDir(version);
  const name = official ?? `ClickHouse ${version}`;
  if (existsSync(folder)) return `reused: ${name}`;
  if (version === "18.16") {
    await makeFolder(folder, unpackClickHouse);
    return `unpacked Debian's ${name}`;
  }
  let found = "";
  await makeFolder(folder, async (temporary) => {
    if (official === undefined) await buildFromChdb(temporary, version);
    else copyFileSync(official, join(temporary, "clickhouse"));
    found = versionOfServer(temporary, name);
    // The servers run as their own user.
    execFileSync("chmod", ["-R", "a+rX", temporary]);
  });
  return `ClickHouse ${found}, from ${official ?? `chdb ${CHDB[version].release}`}`;
}

async function buildFromChdb(folder, version) {
  if (!Object.hasOwn(CHDB, version))
    throw new SetupStop(`found ClickHouse "${version}"; expected ${Object.keys(CHDB).join(", ")} or 18.16.`);
  if (!Object.hasOwn(PLATFORMS, process.arch))
    throw new SetupStop(`chdb is made for x86_64 and aarch64, and this is ${process.arch}. ${OR_OFFICIAL}`);
  const work = join(folder, ".work");
  mkdirSync(work);
  console.log(`  …              ClickHouse ${version}: downloading 0.2 GB, which unpack to 0.9 GB`);
  const wheel = await downloadWheel(work, CHDB[version]);
  await run("unzip", ["-q", wheel, "*.so", "-x", "*_chdb_3.*", "-d", folder], {
    title: `unpacking ClickHouse ${version}`,
    remedy: `It needs 1.1 GB in ${paths.cacheDir()}.`,
  });
  await linkLauncher(folder, work);
  rmSync(work, { recursive: true });
}

/** pip asks the index that this machine is configured for, and refuses a file with another checksum. */
async function downloadWheel(work, chdb) {
  const pinned = join(work, "requirements.txt");
  writeFileSync(pinned, `chdb==${chdb.release} --hash=sha256:${chdb[process.arch]}\n`);
  // No Python runs it, so the wheel need not fit the Python of this machine.
  const which = ["--only-binary=:all:", "--python-version=3.11", `--platform=${PLATFORMS[process.arch]}`];
  const how = ["--no-deps", "--no-cache-dir", "--require-hashes", "--requirement", pinned];
  await run("pip3", ["download", ...which, ...how, "--dest", work], {
    title: `downloading chdb ${chdb.release}`,
    remedy: `It needs an index of Python packages that answers: see pip3 config list. ${OR_OFFICIAL}`,
  });
  return join(work, readdirSync(work).find((name) => name.endsWith(".whl")) ?? "");
}

/**
 * The launcher has no code. It defines the symbols of Python that the objects refer to, and that a server never uses.
 * `-nodefaultlibs` keeps libgcc_s out: with its unwinder, a thread of 25.8 crashes at its first exception.
 */
async function linkLauncher(folder, work) {
  const objects = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) =>
    name.endsWith(".so"),
  );
  const wanted = execFileSync("nm", ["--dynamic", "--undefined-only", ...objects], {
    cwd: folder,
    encoding: "utf8",
  });
  const symbols = new Set(wanted.match(/(?<= )_?Py\w+/g));
  const source = join(work, "python.c");
  writeFileSync(source, [...symbols].map((symbol) => `char ${symbol}[512];\n`).join(""));
  const program = objects.map((path) => basename(path)).find((name) => name.startsWith("_chdb"));
  const libraries = ["-nodefaultlibs", "-Lchdb", `-l:${program}`, "-lc"];
  const linker = "-Wl,--allow-shlib-undefined,-rpath,$ORIGIN/chdb";
  await run("cc", ["-o", "clickhouse", source, "-rdynamic", ...libraries, linker], {
    cwd: folder,
    title: "linking ClickHouse",
    remedy: `It needs a C compiler with the files of the C library: Debian's build-essential. ${OR_OFFICIAL}`,
  });
}

function versionOfServer(folder, name) {
  let said;
  try {
    said = execFileSync(join(folder, "clickhouse"), ["server", "--version"], {
      encoding: "utf8",
      stdio: "pipe",
    });
  } catch (error) {
    said = String(error.stderr || error.message);
  }
  const version = /^ClickHouse server version (\d+(?:\.\d+)+)/m.exec(said)?.[1];
  if (version !== undefined) return version;
  throw new SetupStop(
    `${name}: "server --version" says "${said.trim().slice(0, 200)}"; expected its version.`,
  );
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  try {
    for (const version of process.argv.slice(2))
      console.log(await alone("lab", () => clickhouseServer(version)));
  } catch (error) {
    console.error(error instanceof SetupStop ? error.message : error);
    process.exitCode = 1;
  }
}
