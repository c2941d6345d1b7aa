/** Installs zk-shell, the tool that people copy trees with, from PyPI into its own virtual environment in the cache. */
import { execFile, execFileSync } from "node:child_process";
import { existsSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { MigrationError } from "../../core/engine/errors";

const VERSION = "1.3.4";
const run = promisify(execFile);

/**
 * @returns the path of the zk-shell executable
 * @throws MigrationError if there is no Python or no package index
 */
export async function installZkShell(): Promise<string> {
  const script = join(__dirname, "../..", "scripts/setup/paths.mjs");
  const { cache = "" } = JSON.parse(execFileSync(process.execPath, [script], { encoding: "utf8" })) as Record<
    string,
    string
  >;
  const directory = join(cache, `zk-shell-${VERSION}`);
  if (!existsSync(join(directory, "complete"))) {
    rmSync(directory, { recursive: true, force: true });
    try {
      await run("python3", ["-m", "venv", directory]);
      await run(join(directory, "bin/pip"), ["install", "--quiet", `zk_shell==${VERSION}`], {
        timeout: 300_000,
      });
    } catch (error) {
      throw new MigrationError(
        "zk-shell-not-installed",
        `zk-shell ${VERSION} could not be installed from PyPI: ${(error as Error).message}`,
      );
    }
    // Mark the installation as complete with a file, because a virtual environment cannot be renamed into place.
    renameSync(join(directory, "pyvenv.cfg"), join(directory, "complete"));
    await run("cp", [join(directory, "complete"), join(directory, "pyvenv.cfg")]);
  }
  return join(directory, "bin/zk-shell");
}

/**
 * Copies `root` to the same path.
 * @returns the run time of zk-shell in seconds, including its startup
 */
export async function timeZkShellCopy(
  program: string,
  from: string,
  to: string,
  root: string,
): Promise<number> {
  const began = performance.now();
  const command = `cp zk://${from}${root} zk://${to}${root} true true`;
  const { stdout, stderr } = await run(program, ["--run-once", command, from], { timeout: 300_000 });
  const seconds = (performance.now() - began) / 1000;
  const { stdout: children } = await run(program, ["--run-once", `child_count ${root}`, to]);
  if (!/\d/.test(children))
    throw new MigrationError("zk-shell-failed", `zk-shell copied nothing: ${stdout}${stderr}${children}`);
  return seconds;
}
