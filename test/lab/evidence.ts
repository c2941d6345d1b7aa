/**
 * Saves the hosts' logs after a failure, before the lab is restored or taken down. The disks are read from outside the
 * hosts, so this also works for a host that is off and for a lab that has not finished booting.
 */
import { copyFileSync, existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { STATE_FOLDER } from "../../core/journal/folder";
import { checkout, hostDir } from "./layout";
import { unlessGone } from "./processes";

/**
 * Copies each host's logs, console output and journals to a new directory under `.lab/failed/`, keeping their paths.
 * @param failedTest becomes part of the directory's name
 * @param failureText is written to `failure.txt`
 * @returns a message that names the directory
 */
export function keepEvidence(what: string, why: string): string {
  const time = new Date().toISOString().replaceAll(":", "");
  const folder = join(checkout(), ".lab/failed", `${time}-${what.replace(/\W+/g, "-").slice(0, 80)}`);
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  writeFileSync(join(folder, "failure.txt"), `${what}\n${why}\n`);
  for (const host of existsSync(hostDir("")) ? readdirSync(hostDir("")) : []) {
    copy(join(hostDir(host), "console.log"), join(folder, host, "console.log"));
    const disk = join(hostDir(host), "upper");
    for (const file of filesIn(disk)) {
      const path = `/${relative(disk, file)}`;
      if (isEvidence(path)) copy(file, join(folder, host, path));
    }
  }
  return `The hosts' logs and journals are kept in ${folder}`;
}

/** Excludes ZooKeeper's transaction logs, which are data files preallocated to many megabytes. */
function isEvidence(path: string): boolean {
  if (path.includes("/version-2")) return false;
  if (path.startsWith(`${STATE_FOLDER}/`)) return path.includes("journal");
  return path.startsWith("/var/log/") || /\.(log|out)(\.\d+)?$|\/log\//.test(path);
}

/** Tolerates directories that vanish during the walk, because the servers are still running. */
function filesIn(folder: string): string[] {
  const entries = unlessGone(() => readdirSync(folder, { withFileTypes: true })) ?? [];
  return entries.flatMap((entry) => {
    const path = join(folder, entry.name);
    return entry.isDirectory() ? filesIn(path) : entry.isFile() ? [path] : [];
  });
}

function copy(from: string, to: string): void {
  mkdirSync(dirname(to), { recursive: true });
  try {
    copyFileSync(from, to);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
  }
}
