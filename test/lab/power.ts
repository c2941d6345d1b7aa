/**
 * Real power failures. With `powerFailures`, a host's files are on ext4 file systems in loop devices, and cutting the power
 * shuts these down without flushing them. Whatever no fsync has reached is then lost.
 *
 * An fsync commits the whole journal of its file system, which would hide a missing one elsewhere. So the directories that
 * are often separate disks in production are separate disks here. They are mounted inside the overlay's upper directory,
 * where the tests read a host's files, and `boot/first-process.sh` binds them into the host.
 */
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { MigrationError } from "../../core/engine/errors";
import { STATE_DIRECTORY } from "../../core/journal/state-directory";
import { getHostDir, getLabStatePath, ZK_DATA_DIR, ZK_DATA_LOG_DIR, type HostSpec } from "./layout";
import { runOrThrow } from "./shell";
import { IS_ROOTLESS } from "./user-namespace";

/** Without these, ext4 would flush by itself every 5 s, and whenever a file is replaced. */
const MOUNT_OPTIONS = "loop,commit=600,noauto_da_alloc,noinit_itable";

/** EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH, for each directory in the arguments. Node has no ioctl. */
const SHUT_DOWN = `
import fcntl, os, struct, sys
for path in sys.argv[1:]: fcntl.ioctl(os.open(path, os.O_RDONLY), 0x8004587D, struct.pack("I", 2))`;

/** @throws MigrationError if this machine cannot mount loop devices */
export function requireLoopDevices(): void {
  if (!IS_ROOTLESS && existsSync("/dev/loop-control")) return;
  throw new MigrationError(
    "lab-needs-loop-devices",
    "Real power failures and the virtual machine need root, and the kernel's loop devices.",
  );
}

export class LoopDisks {
  private readonly root: string;
  /** Paths on the host. */
  private readonly separate: readonly string[];
  /** The host's root disk comes first. */
  private readonly disks: readonly { readonly mountPoint: string; readonly image: string }[];

  constructor({ name, role }: HostSpec) {
    this.root = getHostDir(name);
    const ofRole = role.endsWith("zookeeper") ? [ZK_DATA_DIR, ZK_DATA_LOG_DIR] : [];
    this.separate = [STATE_DIRECTORY, ...ofRole, ...(role === "clickhouse" ? ["/var/lib/clickhouse"] : [])];
    const mountPoints = [this.root, ...this.separate.map((path) => join(this.root, "upper", path))];
    this.disks = mountPoints.map((mountPoint, index) => ({
      mountPoint,
      image: join(getLabStatePath("images"), `${name}-${index}`),
    }));
  }

  /** Moves the host's files onto new disks, unless it has disks already. */
  async create(): Promise<void> {
    if (this.exist()) return;
    mkdirSync(getLabStatePath("images"), { recursive: true });
    for (const { mountPoint } of this.disks) mkdirSync(mountPoint, { recursive: true });
    writeFileSync(join(this.root, "separate-disks"), `${this.separate.join("\n")}\n`);
    for (const { mountPoint, image } of this.disks) {
      const { uid, gid, mode } = statSync(mountPoint);
      await runOrThrow([
        "mkfs.ext4",
        "-q",
        "-J",
        "size=16",
        "-E",
        "lazy_itable_init,lazy_journal_init",
        "-d",
        mountPoint,
        image,
        "8G",
      ]);
      await runOrThrow(["mount", "-o", MOUNT_OPTIONS, image, mountPoint]);
      chownSync(mountPoint, uid, gid);
      chmodSync(mountPoint, mode);
      rmSync(join(mountPoint, "lost+found"), { recursive: true });
    }
    await this.flush();
  }

  async flush(): Promise<void> {
    await runOrThrow(["sync", "-f", ...this.disks.map(({ mountPoint }) => mountPoint)]);
  }

  /** Discards what was not flushed, and mounts what remains. @param stopHost kills the host's processes */
  async cutPower(stopHost: () => Promise<void>): Promise<void> {
    await runOrThrow(["python3", "-c", SHUT_DOWN, ...this.disks.map(({ mountPoint }) => mountPoint)]);
    await stopHost();
    await unmountBelow(this.root);
    for (const { mountPoint, image } of this.disks) {
      // Another mount namespace of this machine may still hold the dead file system, and with it the image.
      await runOrThrow(["cp", "--sparse=always", image, `${image}.copy`]);
      renameSync(`${image}.copy`, image);
      await runOrThrow(["mount", "-o", MOUNT_OPTIONS, image, mountPoint]);
    }
  }

  /** Removes the disks of a host that is off, with their content. */
  async remove(): Promise<void> {
    await unmountBelow(this.root);
    for (const { image } of this.disks) rmSync(image, { force: true });
  }

  private exist(): boolean {
    return this.disks.every(({ image }) => existsSync(image));
  }
}

/** Unmounts a directory and everything below it. The kernel then frees the loop devices. */
export async function unmountBelow(directory: string): Promise<void> {
  const mountPoints = readFileSync("/proc/self/mounts", "utf8")
    .split("\n")
    .filter((line) => line.startsWith("/dev/loop"))
    .map((line) => line.split(" ")[1] ?? "");
  for (const path of mountPoints.filter((mounted) => `${mounted}/`.startsWith(`${directory}/`)).toReversed())
    await runOrThrow(["umount", "-l", path]);
}
