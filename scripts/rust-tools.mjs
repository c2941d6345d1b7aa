/**
 * `node scripts/rust-tools.mjs NAME` prints the directory with the programs of uutils or sudo-rs, which replace GNU's
 * coreutils and sudo in Ubuntu 26.04. Debian has no package of these versions, so cargo installs them on first use.
 */
import { execFileSync } from "node:child_process";
import { existsSync, symlinkSync } from "node:fs";
import { machine } from "node:os";
import { join } from "node:path";
import { runMain } from "./setup.mjs";
import { findExecutable, getCacheDir } from "./setup/paths.mjs";
import { createDirectoryAtomically, runLogged, SetupError, withSetupLock } from "./setup/steps.mjs";

/** The programs for Unix that the default features of uutils leave out. */
const UNIX_PROGRAMS = "chgrp,chmod,chown,id,install,mkfifo,nice,nohup,nproc,stat,sync,timeout,uname,whoami";

const TOOLS = {
  uutils: {
    crate: "coreutils",
    version: "0.8.0",
    options: ["--bin=coreutils", `--features=${UNIX_PROGRAMS}`],
  },
  "sudo-rs": { crate: "sudo-rs", version: "0.2.13", options: ["--bin=sudo"] },
};

/** Behaves like a release, but skips the optimizer, which would take most of the time. */
const QUICK_PROFILE = {
  CARGO_PROFILE_RELEASE_OPT_LEVEL: "0",
  CARGO_PROFILE_RELEASE_LTO: "off",
  CARGO_PROFILE_RELEASE_CODEGEN_UNITS: "16",
  CARGO_PROFILE_RELEASE_STRIP: "true",
};

await runMain(async () => {
  const name = process.argv[2] ?? "";
  if (!Object.hasOwn(TOOLS, name))
    throw new SetupError(`found "${name}"; expected ${Object.keys(TOOLS).join(" or ")}.`);
  const home = join(getCacheDir(), `${name}-${TOOLS[name].version}`);
  await withSetupLock(name, async () => {
    if (!existsSync(home)) await createDirectoryAtomically(home, (directory) => installTool(name, directory));
  });
  console.log(join(home, "bin"));
});

async function installTool(name, directory) {
  const { crate, version, options } = TOOLS[name];
  const remedy = "It needs Rust 1.88 or newer, and crates.io.";
  if (!findExecutable("cargo")) throw new SetupError(`There is no cargo to install ${name} with. ${remedy}`);
  // sudo-rs links to PAM, and needs nothing of its development package but this name.
  symlinkSync(`/usr/lib/${machine()}-linux-gnu/libpam.so.0`, join(directory, "libpam.so"));
  await runLogged("cargo", ["install", "--locked", "--root", directory, ...options, `${crate}@${version}`], {
    title: `compiling ${name}`,
    env: { ...process.env, ...QUICK_PROFILE, LIBRARY_PATH: directory },
    remedy,
  });
  if (name !== "uutils") return;
  const programs = execFileSync(join(directory, "bin/coreutils"), ["--list"], { encoding: "utf8" });
  for (const program of programs.trim().split("\n"))
    symlinkSync("coreutils", join(directory, "bin", program));
}
