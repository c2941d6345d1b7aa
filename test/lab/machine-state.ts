/**
 * Manages a lab's state directory and lock on this machine, and cleans up after an earlier lab.
 *
 * There can be only one lab for each number, because the number determines the addresses. To find out whether a lab
 * runs, we look for processes in its namespaces. We do not rely on a file, because a crash would leave it behind.
 */
import { existsSync, mkdirSync, readFileSync, rmdirSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { MigrationError } from "../../core/engine/errors";
import type { Assets } from "./assets";
import { removeInventory } from "./inventory";
import { removeStackConfig } from "./stack-config";
import {
  CLASS_DATA_DIR,
  getLayersDir,
  STATE_ENTRIES,
  getLabStateDir,
  getLabStatePath,
  type Scenario,
} from "./layout";
import { listLabNamespaces, listNamespacePids, removeNetwork } from "./network";
import { unmountBelow } from "./power";
import { readProcessStartTime } from "./processes";
import { runOrThrow } from "./shell";
import { pollUntil } from "./wait";
import { removeCgroups } from "./cgroup";
import { IS_ROOTLESS, listNamespaceKeepers, startNamespaceKeeper } from "./user-namespace";

/**
 * The contents of lab.json, which also acts as the lab's lock. `ready` is false during the boot, and after a crash
 * during the boot.
 */
export interface LabRecord {
  readonly scenario: Scenario;
  readonly znodes: number;
  readonly bootedBy: number;
  readonly ready: boolean;
}

const getRecordFile = () => getLabStatePath("lab.json");

/** @throws MigrationError if this process is root neither on the machine nor in the lab's user namespace */
export function requireLabAccess(): void {
  if (process.getuid?.() === 0) return;
  throw new MigrationError(
    "lab-needs-namespace",
    "Without root, the lab runs in a user namespace, which the npm scripts create. Use npm run test:journeys -- NAME, or npm run lab.",
  );
}

/** @returns undefined if there is no record, or if a crash or a full disk has truncated it */
export function readLabRecord(): LabRecord | undefined {
  if (!existsSync(getRecordFile())) return undefined;
  try {
    return JSON.parse(readFileSync(getRecordFile(), "utf8")) as LabRecord;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/**
 * Writes lab.json.
 * @param flag `wx` to fail if there is a record already
 */
export function writeLabRecord(record: LabRecord, flag: "w" | "wx" = "w"): void {
  writeFileSync(getRecordFile(), `${JSON.stringify(record)}\n`, { flag });
}

/**
 * Reserves this machine for a new lab, and removes what a crashed lab left.
 * @param replace take down a running lab instead of refusing
 * @returns true if there was something to remove
 * @throws MigrationError if a lab runs, or if another process is booting one
 */
export async function reserveLab(record: LabRecord, replace: boolean): Promise<boolean> {
  const found = readLabRecord();
  const booting =
    found &&
    !found.ready &&
    found.bootedBy !== process.pid &&
    readProcessStartTime(found.bootedBy) !== undefined;
  const running = found?.ready === true && (await listLabProcesses()).length > 0;
  if ((booting || running) && !replace) {
    const state = booting
      ? `is being booted by process ${found.bootedBy}`
      : `runs (scenario ${found?.scenario})`;
    throw new MigrationError(
      "lab-taken",
      `A lab ${state}. One at a time for each PULUMI_ZOOKEEPER_LAB: npm run lab -- down, or up --replace.`,
    );
  }
  const cleared =
    STATE_ENTRIES.map(getLabStatePath).some(existsSync) || (await listLabNamespaces()).length > 0;
  if (cleared) await removeLab();
  mkdirSync(getLabStateDir(), { recursive: true, mode: 0o700 });
  if (areDisksInMemory())
    await runOrThrow([
      "mount",
      "-t",
      "tmpfs",
      "-o",
      "size=50%,mode=700",
      DISKS_MOUNT_SOURCE,
      getLabStateDir(),
    ]);
  try {
    writeLabRecord(record, "wx");
  } catch (cause) {
    throw new MigrationError("lab-booting", "Another process has just begun to boot a lab.", { cause });
  }
  startNamespaceKeeper();
  return cleared;
}

/** Removes everything of the lab from the machine: processes, namespaces, links, mounts, disks, keys, inventory. */
export async function removeLab(): Promise<void> {
  removeInventory();
  removeStackConfig();
  const pids = [...(await listLabProcesses()), ...listNamespaceKeepers()];
  for (const pid of pids) {
    try {
      process.kill(pid, "SIGKILL");
    } catch {
      // The process has already exited together with its host's init.
    }
  }
  await pollUntil("the lab's processes are gone", async () => {
    const left = await listLabProcesses();
    return left.length === 0 ? undefined : `processes ${left.join(", ")} are still there`;
  });
  await removeNetwork();
  await removeCgroups();
  await unmountBelow(getLabStatePath("hosts"));
  await unmount(LAYERS_MOUNT_SOURCE, getLayersDir());
  await unmount(DISKS_MOUNT_SOURCE, getLabStateDir());
  for (const entry of STATE_ENTRIES) rmSync(getLabStatePath(entry), { recursive: true, force: true });
  try {
    rmdirSync(getLabStateDir());
  } catch {
    // The directory is a mounted volume, or it never existed.
  }
}

/**
 * Whether the hosts' disks are on a tmpfs. Disks are restored before many tests, which on a file system mounted with
 * `discard` can take longer than the test itself. A power cut behaves the same either way. Without root
 * the disks stay where they are, because the overlays then need extended attributes that a tmpfs lacks before Linux 6.6.
 *
 * If the state directory is on an overlay, as in a container, there is no choice: the kernel does not accept an overlay
 * as the upper layer of another.
 */
const areDisksInMemory = () =>
  (process.env.PULUMI_ZOOKEEPER_LAB_IN_MEMORY === "1" && !IS_ROOTLESS) ||
  statfsSync(getLabStateDir()).type === OVERLAYFS_SUPER_MAGIC;

/** @see statfs(2) */
const OVERLAYFS_SUPER_MAGIC = 0x794c7630;

/**
 * Source names of the lab's tmpfs mounts, which distinguish them from a volume that the user mounted at the same path.
 */
const DISKS_MOUNT_SOURCE = "pzk-lab";
const LAYERS_MOUNT_SOURCE = "pzk-layers";

async function unmount(source: string, directory: string): Promise<void> {
  const isMounted = () => readFileSync("/proc/mounts", "utf8").includes(`${source} ${directory} tmpfs`);
  while (isMounted()) await runOrThrow(["umount", "-l", directory]);
}

/**
 * Copies the read-only layers of the hosts' disks into memory. The ClickHouse 18.16 layer stays empty unless
 * `needsOldClickHouse`.
 */
export async function copyLayersToMemory(assets: Assets, needsOldClickHouse: boolean): Promise<void> {
  mkdirSync(getLayersDir(), { recursive: true });
  await runOrThrow(["mount", "-t", "tmpfs", "-o", "size=1g,mode=755", LAYERS_MOUNT_SOURCE, getLayersDir()]);
  const copy = (from: string, to: string) => runOrThrow(["cp", "-a", from, join(getLayersDir(), to)]);
  const packages = ["base", "clock", "firewall", ...(needsOldClickHouse ? ["clickhouse"] : [])];
  if (!needsOldClickHouse) mkdirSync(join(getLayersDir(), "clickhouse"));
  const jobs = packages.map((name) => copy(join(assets.labPackages, name), name));
  mkdirSync(join(getLayersDir(), "old-zookeeper/opt"), { recursive: true });
  mkdirSync(join(getLayersDir(), "class-data", CLASS_DATA_DIR), { recursive: true });
  const { source, target } = assets;
  jobs.push(copy(source.release, join("old-zookeeper", source.home)));
  jobs.push(copy(source.classes, join("class-data", CLASS_DATA_DIR, "source.jsa")));
  jobs.push(copy(target.classes, join("class-data", CLASS_DATA_DIR, "target.jsa")));
  await Promise.all(jobs);
}

async function listLabProcesses(): Promise<number[]> {
  return (await Promise.all((await listLabNamespaces()).map((name) => listNamespacePids(name)))).flat();
}
