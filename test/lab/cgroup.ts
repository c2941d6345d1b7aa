/**
 * Manages the cgroups of hosts that run systemd. Each host sees its own cgroup as the root, and its systemd creates
 * child groups there.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import { MigrationError } from "../../core/engine/errors";
import { LAB_NUMBER } from "./layout";
import { until } from "./wait";

function labFolder(): string | undefined {
  const mount = /^\S+ (\S+) cgroup2 rw/m.exec(readFileSync("/proc/mounts", "utf8"))?.[1];
  return mount && join(mount, `pzk${LAB_NUMBER}`);
}

/** @throws MigrationError if this machine lacks systemd or a writable cgroup2 mount */
export function refuseWithoutSystemd(): void {
  if (labFolder() !== undefined && existsSync("/lib/systemd/systemd")) return;
  throw new MigrationError(
    "lab-needs-systemd",
    "For hosts with systemd, this machine needs Debian's package systemd and a writable cgroup2. Or add --no-systemd.",
  );
}

/** @returns a command prefix that runs a program in the host's new, empty cgroup */
export async function inCgroup(host: string): Promise<string[]> {
  await removeCgroups(host);
  const folder = join(labFolder() ?? "", host);
  mkdirSync(folder, { recursive: true });
  return ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', folder];
}

/**
 * Removes the cgroups of a powered-off host, or by default of all hosts. Retries, because the kernel needs a moment to
 * release the last process.
 */
export async function removeCgroups(host = ""): Promise<void> {
  const folder = labFolder();
  if (folder) await until("the lab's cgroups are empty", async () => void remove(join(folder, host)));
}

function remove(folder: string): void {
  if (!existsSync(folder)) return;
  for (const entry of readdirSync(folder, { withFileTypes: true }))
    if (entry.isDirectory()) remove(join(folder, entry.name));
  rmdirSync(folder);
}
