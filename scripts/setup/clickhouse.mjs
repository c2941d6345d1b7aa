/**
 * Prepares the lab's ClickHouse servers. Setup fetches the default version, and other versions are fetched when a lab
 * first needs them. To fetch them by hand: `node scripts/setup/clickhouse.mjs VERSION…`.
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
import { unpackClickHouse } from "./debian.mjs";
import * as paths from "./paths.mjs";
import { withSetupLock, createDirectoryAtomically, runLogged, SetupError } from "./steps.mjs";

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
const OFFICIAL_BUILD_HINT = `Or name an official clickhouse program in ${paths.CLICKHOUSE_OVERRIDE_VARIABLE}.`;

/** @returns {Promise<string>} the summary line that setup prints */
export async function ensureClickHouse(version = paths.CLICKHOUSE_VERSION) {
  const official = paths.getClickHouseOverride(version);
  if (official !== undefined && !(paths.isExecutable(official) && statSync(official).isFile())) {
    throw new SetupError(
      `${paths.CLICKHOUSE_OVERRIDE_VARIABLE}: found "${official}"; expected the path of a clickhouse program. Correct it, or unset it.`,
    );
  }
  const directory = paths.getClickHouseDir(version);
  const name = official ?? `ClickHouse ${version}`;
  if (existsSync(directory)) return `reused: ${name}`;
  if (version === "18.16") {
    await createDirectoryAtomically(directory, unpackClickHouse);
    return `unpacked Debian's ${name}`;
  }
  let serverVersion = "";
  await createDirectoryAtomically(directory, async (temporary) => {
    if (official === undefined) await buildFromChdb(temporary, version);
    else copyFileSync(official, join(temporary, "clickhouse"));
    serverVersion = readServerVersion(temporary, name);
    // Make the files world-readable, because the servers run as the clickhouse user.
    execFileSync("chmod", ["-R", "a+rX", temporary]);
  });
  return `ClickHouse ${serverVersion}, from ${official ?? `chdb ${CHDB[version].release}`}`;
}

async function buildFromChdb(directory, version) {
  if (!Object.hasOwn(CHDB, version))
    throw new SetupError(`found ClickHouse "${version}"; expected ${Object.keys(CHDB).join(", ")} or 18.16.`);
  if (!Object.hasOwn(PLATFORMS, process.arch))
    throw new SetupError(
      `chdb is made for x86_64 and aarch64, and this is ${process.arch}. ${OFFICIAL_BUILD_HINT}`,
    );
  const work = join(directory, ".work");
  mkdirSync(work);
  console.log(`  …              ClickHouse ${version}: downloading 0.2 GB, which unpack to 0.9 GB`);
  const wheel = await downloadWheel(work, CHDB[version]);
  await runLogged("unzip", ["-q", wheel, "*.so", "-x", "*_chdb_3.*", "-d", directory], {
    title: `unpacking ClickHouse ${version}`,
    remedy: `It needs 1.1 GB in ${paths.getCacheDir()}.`,
  });
  await linkChdbExecutable(directory, work);
  rmSync(work, { recursive: true });
}

/** Downloads through pip, which uses this machine's configured package index and verifies the pinned checksum. */
async function downloadWheel(work, chdb) {
  const pinned = join(work, "requirements.txt");
  writeFileSync(pinned, `chdb==${chdb.release} --hash=sha256:${chdb[process.arch]}\n`);
  // The wheel is never imported by Python, so it need not match this machine's Python version.
  const platformOptions = [
    "--only-binary=:all:",
    "--python-version=3.11",
    `--platform=${PLATFORMS[process.arch]}`,
  ];
  const installOptions = ["--no-deps", "--no-cache-dir", "--require-hashes", "--requirement", pinned];
  await runLogged("pip3", ["download", ...platformOptions, ...installOptions, "--dest", work], {
    title: `downloading chdb ${chdb.release}`,
    remedy: `It needs an index of Python packages that answers: see pip3 config list. ${OFFICIAL_BUILD_HINT}`,
  });
  return join(work, readdirSync(work).find((name) => name.endsWith(".whl")) ?? "");
}

/**
 * Links an executable around chdb's shared object. It only adds dummy definitions of the Python symbols that the object
 * references but a server never uses. `-nodefaultlibs` keeps libgcc_s out: with its unwinder, a thread of 25.8 crashes
 * at its first exception.
 */
async function linkChdbExecutable(directory, work) {
  const objects = readdirSync(directory, { recursive: true, encoding: "utf8" }).filter((name) =>
    name.endsWith(".so"),
  );
  const undefinedSymbols = execFileSync("nm", ["--dynamic", "--undefined-only", ...objects], {
    cwd: directory,
    encoding: "utf8",
  });
  // Python's symbols look like `PyErr_Clear` or `_Py_NoneStruct`.
  const symbols = new Set(undefinedSymbols.match(/(?<= )_?Py\w+/g));
  const source = join(work, "python.c");
  writeFileSync(source, [...symbols].map((symbol) => `char ${symbol}[512];\n`).join(""));
  const program = objects.map((path) => basename(path)).find((name) => name.startsWith("_chdb"));
  const libraries = ["-nodefaultlibs", "-Lchdb", `-l:${program}`, "-lc"];
  const linker = "-Wl,--allow-shlib-undefined,-rpath,$ORIGIN/chdb";
  await runLogged("cc", ["-o", "clickhouse", source, "-rdynamic", ...libraries, linker], {
    cwd: directory,
    title: "linking ClickHouse",
    remedy: `It needs a C compiler with the files of the C library: Debian's build-essential. ${OFFICIAL_BUILD_HINT}`,
  });
}

function readServerVersion(directory, name) {
  let output;
  try {
    output = execFileSync(join(directory, "clickhouse"), ["server", "--version"], {
      encoding: "utf8",
      stdio: "pipe",
    });
  } catch (error) {
    output = String(error.stderr || error.message);
  }
  const version = /^ClickHouse server version (\d+(?:\.\d+)+)/m.exec(output)?.[1];
  if (version !== undefined) return version;
  throw new SetupError(
    `${name}: "server --version" says "${output.trim().slice(0, 200)}"; expected its version.`,
  );
}

if (import.meta.main) {
  try {
    for (const version of process.argv.slice(2))
      console.log(await withSetupLock("lab", () => ensureClickHouse(version)));
  } catch (error) {
    console.error(error instanceof SetupError ? error.message : error);
    process.exitCode = 1;
  }
}
