/**
 * Finds what a finished run must not leave on any host: processes, a held lock and temporary files. The hosts are
 * inspected from outside, because starting programs on a dozen hosts takes longer than some leftovers last.
 */
import { existsSync, readdirSync, type Dirent } from "node:fs";
import { join } from "node:path";
import { STATE_FOLDER } from "../../core/journal/folder";
import type { LabHost } from "../lab/host";
import type { Lab } from "../lab/lab";
import { checkout, type HostSpec } from "../lab/layout";
import { relativesOf, runningIn, type Running } from "../lab/processes";
import { capture } from "../lab/shell";
import { until } from "../lab/wait";

/** If the operator is killed, sshd notices the closed connection and ends the commands that belong to it. */
const GONE_WITHIN_MS = 20_000;

/** @param forwarding hosts on which a keeper runs @throws Error with what is left */
export async function leftOvers(lab: Lab, forwarding: readonly HostSpec[] = []): Promise<void> {
  await until(
    "nothing is left over",
    async () => {
      const running = runningIn();
      const found = await Promise.all(
        lab.specs.map(async ({ name }) => {
          const host = lab.host(name);
          const all = running.get(host.pidNamespace() ?? "") ?? [];
          const processes = all.filter(
            ({ line }) => line.trim() !== "sh" || !forwarding.some((one) => one.name === name),
          );
          const left = [
            ...processes.filter(({ line }) => !BELONGS.test(line)).map(formatRunning),
            ...files(host),
            ...(await findHeldLock(host)),
          ];
          return left.map((what) => `${name}: ${what}`);
        }),
      );
      return found.flat().join("\n") || undefined;
    },
    GONE_WITHIN_MS,
  );
}

/**
 * What may run on a lab host: its init, sshd, the servers, and the scripts that keep them running. Services that boot.d
 * or a user's command started are children of init.
 */
const BELONGS =
  /^(sh \/etc\/lab\/init\.sh|sleep |sshd: \/usr\/sbin\/sshd|\/usr\/sbin\/sshd|.*QuorumPeerMain \/opt\/\S*zoo\.cfg|.*clickhouse-(server|service)|.*pegasus)/;

function formatRunning({ pid, line }: Running): string {
  const { parent, children } = relativesOf(pid);
  return `${line}(started by: ${parent || "a process that is gone"}; has started: ${children.join(", ") || "nothing"})`;
}

/** Names of our temporary files. The journal, the originals, the lock file and backups stay on purpose. */
const OURS = /^\..*(pulumi|\.part)|\.part$/;
const ON_DISK = ["opt", "etc", "var/lib"];
const IN_MEMORY = ["/tmp", "/run"];
/** Directories of programs that use such names themselves. */
const THEIRS = /\/var\/lib\/(clickhouse|dpkg|apt)$/;

function files(host: LabHost): string[] {
  const folders = [
    ...ON_DISK.map((folder) => join(host.ownDisk, folder)),
    ...IN_MEMORY.map((folder) => host.seenFromOutside(folder)),
  ];
  return folders.flatMap((folder) => [...oursBelow(folder)]);
}

function* oursBelow(folder: string): Generator<string> {
  for (const entry of entriesOf(folder)) {
    const path = join(folder, entry.name);
    if (OURS.test(entry.name)) yield path;
    // A checkout in /tmp is mounted on the host, but its files are the operator's.
    if (entry.isDirectory() && !THEIRS.test(path) && !path.endsWith(checkout())) yield* oursBelow(path);
  }
}

/** Skips character devices, because an overlay marks a removed file with a device of the same name. */
function entriesOf(folder: string): Dirent[] {
  try {
    return readdirSync(folder, { withFileTypes: true }).filter((entry) => !entry.isCharacterDevice());
  } catch {
    return []; // The directory does not exist, or was removed during the scan.
  }
}

export async function findHeldLock(host: LabHost): Promise<string[]> {
  const file = host.seenFromOutside(`${STATE_FOLDER}/lock`);
  if (!existsSync(file)) return [];
  const { code } = await capture(["flock", "-n", file, "true"]);
  return code === 0 ? [] : [`lock held by ${host.peek(`${STATE_FOLDER}/lock.owner`)?.toString()}`];
}
