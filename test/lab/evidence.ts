/**
 * Copies what explains a failure out of the lab, before the lab is restored or taken down. It reads the hosts' disks
 * from outside, so it also works for a host that is off, and for a lab that has not finished booting.
 */
import { copyFileSync, existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { STATE_FOLDER } from "../../core/journal/folder";
import { checkout, hostDir } from "./layout";
import { unlessGone } from "./processes";

/**
 * Keeps each host's logs, console and journals in a new folder below `.lab/failed/`, under their paths on the host.
 * @param what failed; it becomes a part of the folder's name
 * @param why goes into the file `failure.txt`
 * @returns a sentence that says where they are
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

/** ZooKeeper's transaction logs are data, and are padded to many megabytes. So they are left out. */
function isEvidence(path: string): boolean {
  if (path.includes("/version-2")) return false;
  if (path.startsWith(`${STATE_FOLDER}/`)) return path.includes("journal");
  return path.startsWith("/var/log/") || /\.(log|out)(\.\d+)?$|\/log\//.test(path);
}

/** The servers still run, so a folder or a file may be gone at any moment. */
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
