/**
 * Manages the cgroups of hosts that run systemd. Each host sees its own cgroup as the root, and its systemd creates
 * child groups there.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import { MigrationError } from "../../core/engine/errors";
import { LAB_NUMBER } from "./layout";
import { IS_ROOTLESS } from "./user-namespace";
import { pollUntil } from "./wait";

function findLabCgroup(): string | undefined {
  if (IS_ROOTLESS) return undefined;
  const mount = /^\S+ (\S+) cgroup2 rw/m.exec(readFileSync("/proc/mounts", "utf8"))?.[1];
  return mount && join(mount, `pzk${LAB_NUMBER}`);
}

/** @throws MigrationError without root, or if this machine lacks systemd or a writable cgroup2 mount */
export function requireSystemd(): void {
  if (IS_ROOTLESS) {
    throw new MigrationError(
      "lab-needs-root",
      "Hosts with systemd need real root, to create their cgroups, and this lab runs in a user namespace. Run the same command as root.",
    );
  }
  if (findLabCgroup() !== undefined && existsSync("/lib/systemd/systemd")) return;
  throw new MigrationError(
    "lab-needs-systemd",
    "For hosts with systemd, this machine needs Debian's package systemd and a writable cgroup2. Or add --no-systemd.",
  );
}

/**
 * Creates an empty cgroup for a host.
 * @returns a command prefix that runs a program in the host's new, empty cgroup
 */
export async function createHostCgroup(host: string): Promise<string[]> {
  await removeCgroups(host);
  const directory = join(findLabCgroup() ?? "", host);
  mkdirSync(directory, { recursive: true });
  return ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', directory];
}

/**
 * Removes the cgroups of a powered-off host, or by default of all hosts. Retries, because the kernel needs a moment to
 * release the last process.
 */
export async function removeCgroups(host = ""): Promise<void> {
  const directory = findLabCgroup();
  if (directory)
    await pollUntil("the lab's cgroups are empty", async () => void removeCgroupTree(join(directory, host)));
}

function removeCgroupTree(directory: string): void {
  if (!existsSync(directory)) return;
  for (const entry of readdirSync(directory, { withFileTypes: true }))
    if (entry.isDirectory()) removeCgroupTree(join(directory, entry.name));
  rmdirSync(directory);
}
