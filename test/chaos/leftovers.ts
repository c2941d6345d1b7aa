/**
 * Finds what a finished run must not leave on any host: processes, a held lock and temporary files. The hosts are
 * inspected from outside, because starting programs on a dozen hosts takes longer than some leftovers last.
 */
import { existsSync, readdirSync, type Dirent } from "node:fs";
import { join } from "node:path";
import { STATE_DIRECTORY } from "../../core/journal/state-directory";
import type { LabHost } from "../lab/host";
import type { Lab } from "../lab/lab";
import { getCheckoutDir, type HostSpec } from "../lab/layout";
import { readParentAndChildren, groupProcessesByNamespace, type RunningProcess } from "../lab/processes";
import { runAndCapture } from "../lab/shell";
import { pollUntil } from "../lab/wait";

/** How long leftovers may linger. After the operator's process is killed, sshd needs time to end its commands. */
const CLEANUP_TIMEOUT_MS = 20_000;

/**
 * Waits until no host has a stray process, a held lock or a temporary file.
 * @param forwarding hosts that forward their client port, where a background shell and a proxy are expected
 * @throws Error that lists the leftovers, on timeout
 */
export async function waitForNoLeftovers(lab: Lab, forwarding: readonly HostSpec[] = []): Promise<void> {
  await pollUntil(
    "nothing is left over",
    async () => {
      const running = groupProcessesByNamespace();
      const found = await Promise.all(
        lab.specs.map(async ({ name }) => {
          const host = lab.host(name);
          const all = running.get(host.getPidNamespace() ?? "") ?? [];
          const processes = all.filter(
            ({ line }) =>
              !FORWARDING_PROCESSES.test(line.trim()) ||
              !forwarding.some((keeperHost) => keeperHost.name === name),
          );
          const left = [
            ...processes.filter(({ line }) => !EXPECTED_PROCESSES.test(line)).map(formatRunningProcess),
            ...findTemporaryFiles(host),
            ...(await findHeldLock(host)),
          ];
          return left.map((what) => `${name}: ${what}`);
        }),
      );
      return found.flat().join("\n") || undefined;
    },
    CLEANUP_TIMEOUT_MS,
  );
}

/**
 * What may run on a lab host: its init, sshd, the servers, and the scripts that keep them running. Services that boot.d
 * or a user's command started are children of init.
 */
const EXPECTED_PROCESSES =
  /^(sh \/etc\/lab\/init\.sh|sleep |sshd: \/usr\/sbin\/sshd|\/usr\/sbin\/sshd|.*QuorumPeerMain \/opt\/\S*zoo\.cfg|.*clickhouse-(server|service)|.*pegasus)/;

const FORWARDING_PROCESSES = /^sh$|forwarding-proxy\.p[yl] serve/;

function formatRunningProcess({ pid, line }: RunningProcess): string {
  const { parent, children } = readParentAndChildren(pid);
  return `${line}(started by: ${parent || "a process that is gone"}; has started: ${children.join(", ") || "nothing"})`;
}

/**
 * Matches this package's temporary files, but not the journal, originals, lock file and backups, which stay on purpose.
 */
const TEMPORARY_FILE_NAME = /^\..*(pulumi|\.part)|\.part$/;
const ON_DISK = ["opt", "etc", "var/lib"];
const IN_MEMORY = ["/tmp", "/run"];
/** Directories to skip, because other programs create files there that match {@link TEMPORARY_FILE_NAME}. */
const IGNORED_DIRECTORIES = /\/var\/lib\/(clickhouse|dpkg|apt)$/;

function findTemporaryFiles(host: LabHost): string[] {
  const directories = [
    ...ON_DISK.map((directory) => join(host.ownDisk, directory)),
    ...IN_MEMORY.map((directory) => host.toMachinePath(directory)),
  ];
  return directories.flatMap((directory) => [...walkTemporaryFiles(directory)]);
}

function* walkTemporaryFiles(directory: string): Generator<string> {
  for (const entry of listDirectoryEntries(directory)) {
    const path = join(directory, entry.name);
    if (TEMPORARY_FILE_NAME.test(entry.name)) yield path;
    // Skip the checkout: if it is in /tmp, it is mounted on the host, but its files are not leftovers.
    if (entry.isDirectory() && !IGNORED_DIRECTORIES.test(path) && !path.endsWith(getCheckoutDir()))
      yield* walkTemporaryFiles(path);
  }
}

/** Skips character devices, because an overlay marks a removed file with a device of the same name. */
function listDirectoryEntries(directory: string): Dirent[] {
  try {
    return readdirSync(directory, { withFileTypes: true }).filter((entry) => !entry.isCharacterDevice());
  } catch {
    return []; // The directory does not exist, or was removed during the scan.
  }
}

export async function findHeldLock(host: LabHost): Promise<string[]> {
  const file = host.toMachinePath(`${STATE_DIRECTORY}/lock`);
  if (!existsSync(file)) return [];
  const { code } = await runAndCapture(["flock", "-n", file, "true"]);
  return code === 0 ? [] : [`lock held by ${host.readFile(`${STATE_DIRECTORY}/lock.owner`)?.toString()}`];
}
