/** Finds the Pulumi CLI among this process's ancestors. It starts a provider through a shell. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { basename } from "node:path";

interface EngineProcess {
  readonly pid: number;
  readonly argv: readonly string[];
}

/** @returns undefined if no ancestor is the CLI, or if processes cannot be inspected, as on Windows */
export function findEngineProcess(pid = process.ppid): EngineProcess | undefined {
  try {
    const { argv, parent } = readProcess(pid);
    if (basename(argv[0] ?? "") === "pulumi") return { pid, argv };
    return parent > 0 ? findEngineProcess(parent) : undefined;
  } catch {
    return undefined;
  }
}

function readProcess(pid: number): { argv: string[]; parent: number } {
  if (existsSync("/proc/self")) {
    const parent = /^PPid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1];
    return { argv: readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0"), parent: Number(parent) };
  }
  const line = execFileSync("ps", ["-ww", "-o", "ppid=", "-o", "args=", "-p", String(pid)], {
    encoding: "utf8",
  });
  const [parent, ...argv] = line.trim().split(/\s+/);
  return { argv, parent: Number(parent) };
}
