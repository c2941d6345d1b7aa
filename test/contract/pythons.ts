/**
 * The real interpreters on which the hosts' Python programs are tested: `describe.each(PYTHONS)("on $name", …)`.
 * Python 2.7 is Debian 11's, and is downloaded on first use.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { quote } from "../../core/engine/commands";
import { LIBRARY_DIR } from "../lab/assets";
import { getCheckoutDir } from "../lab/layout";

export interface Python {
  readonly name: string;
  /** The interpreter's file name in `directory`. */
  readonly program: string;
  /** With this directory ahead of any other Python on PATH, `find_python` chooses this interpreter. */
  readonly directory: string;
}

let python2Directory: string | undefined;

export const PYTHON_2: Python = {
  name: "Python 2.7",
  program: "python2.7",
  get directory() {
    return (python2Directory ??= ensurePython2Launcher());
  },
};

export const PYTHON_3: Python = { name: "Python 3", program: "python3", directory: "/usr/bin" };

export const PYTHONS: readonly Python[] = [PYTHON_2, PYTHON_3];

/** The packages are only unpacked, so a launcher must tell `ctypes` where its libffi is. */
function ensurePython2Launcher(): string {
  const script = join(getCheckoutDir(), "scripts/lab-packages.mjs");
  const output = execFileSync(process.execPath, [script, "old-python"], { encoding: "utf8" });
  const home = output.trim().split("\n").at(-1)!;
  const directory = join(home, "launcher");
  const launcher = join(directory, PYTHON_2.program);
  if (existsSync(launcher)) return directory;
  const text = `#!/bin/sh
export LD_LIBRARY_PATH=${quote(join(home, "usr", LIBRARY_DIR))}\${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}
exec ${quote(join(home, "usr/bin", PYTHON_2.program))} "$@"
`;
  mkdirSync(directory, { recursive: true });
  // Another test file may be doing the same.
  writeFileSync(`${launcher}.${process.pid}`, text, { mode: 0o755 });
  renameSync(`${launcher}.${process.pid}`, launcher);
  return directory;
}
