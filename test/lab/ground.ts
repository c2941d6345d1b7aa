/**
 * Manages a lab's state directory and lock on this machine, and cleans up after an earlier lab.
 *
 * There can be only one lab for each number, because the number determines the addresses. To find out whether a lab
 * runs, we look for processes in its namespaces. We do not rely on a file, because a crash would leave it behind.
 */
import { existsSync, mkdirSync, readFileSync, rmdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { MigrationError } from "../../core/engine/errors";
import type { Assets } from "./assets";
import { removeInventory } from "./inventory";
import { removeStackConfig } from "./stack-config";
import { CLASS_DATA, layersDir, STATE_ENTRIES, stateDir, statePath, type Scenario } from "./layout";
import { namespaces, processesIn, removeNetwork } from "./network";
import { startTime } from "./processes";
import { must } from "./shell";
import { until } from "./wait";
import { removeCgroups } from "./cgroup";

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

const recordFile = () => statePath("lab.json");

export function refuseWithoutRoot(): void {
  if (process.platform !== "linux") {
    throw new MigrationError(
      "lab-needs-linux",
      `The lab needs Linux, this is ${process.platform}. Run it in a Linux virtual machine.`,
    );
  }
  if (process.getuid?.() !== 0) {
    throw new MigrationError(
      "lab-needs-root",
      "The lab needs root, for network namespaces and overlay mounts. Run it again with sudo.",
    );
  }
}

/** @returns undefined if there is no record, or if a crash or a full disk has truncated it */
export function readRecord(): LabRecord | undefined {
  if (!existsSync(recordFile())) return undefined;
  try {
    return JSON.parse(readFileSync(recordFile(), "utf8")) as LabRecord;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** @param flag `wx` to fail if there is a record already */
export function writeRecord(record: LabRecord, flag: "w" | "wx" = "w"): void {
  writeFileSync(recordFile(), `${JSON.stringify(record)}\n`, { flag });
}

/**
 * Reserves this machine for a new lab, and removes what a crashed lab left.
 * @param replace take down a running lab instead of refusing
 * @returns true if there was something to remove
 * @throws MigrationError if a lab runs, or if another process is booting one
 */
export async function takeGround(record: LabRecord, replace: boolean): Promise<boolean> {
  const found = readRecord();
  const booting =
    found && !found.ready && found.bootedBy !== process.pid && startTime(found.bootedBy) !== undefined;
  const running = found?.ready === true && (await liveProcesses()).length > 0;
  if ((booting || running) && !replace) {
    const state = booting
      ? `is being booted by process ${found.bootedBy}`
      : `runs (scenario ${found?.scenario})`;
    throw new MigrationError(
      "lab-taken",
      `A lab ${state}. One at a time for each PULUMI_ZOOKEEPER_LAB: npm run lab -- down, or up --replace.`,
    );
  }
  const cleared = STATE_ENTRIES.map(statePath).some(existsSync) || (await namespaces()).length > 0;
  if (cleared) await clearGround();
  mkdirSync(stateDir(), { recursive: true, mode: 0o700 });
  if (inMemory()) await must(["mount", "-t", "tmpfs", "-o", "size=50%,mode=700", DISKS, stateDir()]);
  try {
    writeRecord(record, "wx");
  } catch (cause) {
    throw new MigrationError("lab-booting", "Another process has just begun to boot a lab.", { cause });
  }
  return cleared;
}

/** Removes everything of the lab from the machine: processes, namespaces, links, mounts, disks, keys, inventory. */
export async function clearGround(): Promise<void> {
  removeInventory();
  removeStackConfig();
  const doomed = await liveProcesses();
  for (const pid of doomed) {
    try {
      process.kill(pid, "SIGKILL");
    } catch {
      // The process has already exited together with its host's init.
    }
  }
  await until("the lab's processes are gone", async () => {
    const left = await liveProcesses();
    return left.length === 0 ? undefined : `processes ${left.join(", ")} are still there`;
  });
  await removeNetwork();
  await removeCgroups();
  await unmount(LAYERS, layersDir());
  await unmount(DISKS, stateDir());
  for (const entry of STATE_ENTRIES) rmSync(statePath(entry), { recursive: true, force: true });
  try {
    rmdirSync(stateDir());
  } catch {
    // The directory is a mounted volume, or it never existed.
  }
}

/**
 * Whether the hosts' disks are on a tmpfs. Disks are restored before many tests, which on a file system mounted with
 * `discard` can take longer than the test itself. A simulated power cut behaves the same either way.
 */
const inMemory = () => process.env.PULUMI_ZOOKEEPER_LAB_IN_MEMORY === "1";

/**
 * Source names of the lab's tmpfs mounts, which distinguish them from a volume that the user mounted at the same path.
 */
const DISKS = "pzk-lab";
const LAYERS = "pzk-layers";

async function unmount(source: string, folder: string): Promise<void> {
  const mounted = () => readFileSync("/proc/mounts", "utf8").includes(`${source} ${folder} tmpfs`);
  while (mounted()) await must(["umount", "-l", folder]);
}

/**
 * Copies the read-only layers of the hosts' disks into memory. The ClickHouse 18.16 layer stays empty unless
 * `needsOldClickHouse`.
 */
export async function layLayers(assets: Assets, oldClickHouse: boolean): Promise<void> {
  mkdirSync(layersDir(), { recursive: true });
  await must(["mount", "-t", "tmpfs", "-o", "size=1g,mode=755", LAYERS, layersDir()]);
  const copy = (from: string, to: string) => must(["cp", "-a", from, join(layersDir(), to)]);
  const packages = ["base", "clock", "firewall", ...(oldClickHouse ? ["clickhouse"] : [])];
  if (!oldClickHouse) mkdirSync(join(layersDir(), "clickhouse"));
  const jobs = packages.map((name) => copy(join(assets.labPackages, name), name));
  mkdirSync(join(layersDir(), "old-zookeeper/opt"), { recursive: true });
  mkdirSync(join(layersDir(), "class-data", CLASS_DATA), { recursive: true });
  const { source, target } = assets;
  jobs.push(copy(source.release, join("old-zookeeper", source.home)));
  jobs.push(copy(source.classes, join("class-data", CLASS_DATA, "source.jsa")));
  jobs.push(copy(target.classes, join("class-data", CLASS_DATA, "target.jsa")));
  await Promise.all(jobs);
}

async function liveProcesses(): Promise<number[]> {
  return (await Promise.all((await namespaces()).map((name) => processesIn(name)))).flat();
}
