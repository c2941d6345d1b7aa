/**
 * `npm run python`: checks the lint and the formatting of the Python files, and that the programs for the hosts use nothing
 * that Python 2.7 or 3.4 lacks. `npm run python -- --fix` formats them first.
 */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { parseArgs } from "node:util";
import { runMain } from "./setup.mjs";
import { CHECKOUT, findExecutable, getCacheDir } from "./setup/paths.mjs";
import { createDirectoryAtomically, runLogged, SetupError } from "./setup/steps.mjs";

const PACKAGES = ["ruff==0.17.9", "vermin==1.9.2"];

await runMain(async () => {
  const { fix } = parseArgs({ options: { fix: { type: "boolean" } } }).values;
  const home = await ensureLinters();
  const env = { ...process.env, PATH: join(home, "bin") + delimiter + process.env.PATH, PYTHONPATH: home };
  const commands = [
    fix ? ["ruff", "check", "--fix"] : ["ruff", "check"],
    fix ? ["ruff", "format"] : ["ruff", "format", "--diff"],
    ["vermin", "--target=2.7-", "--target=3.4-", "--violations", "--no-tips", "core"],
  ];
  for (const [program, ...args] of commands)
    if (spawnSync(program, args, { cwd: CHECKOUT, env, stdio: "inherit" }).status !== 0) process.exitCode = 1;
});

async function ensureLinters() {
  const home = join(getCacheDir(), PACKAGES.join("-").replaceAll("==", "-"));
  if (existsSync(home)) return home;
  if (!findExecutable("pip3"))
    throw new SetupError("There is no pip3 on PATH. Install it: apt-get install python3-pip");
  await createDirectoryAtomically(home, (directory) =>
    runLogged("pip3", ["install", "--quiet", "--no-deps", "--target", directory, ...PACKAGES], {
      title: "fetching the linters for Python",
      remedy: "It needs an index of Python packages that answers: see pip3 config list.",
    }),
  );
  return home;
}
