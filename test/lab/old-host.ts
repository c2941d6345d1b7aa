/**
 * Makes a lab host resemble CentOS 7, which no registry serves: bash is `sh`, the only firewall is legacy iptables,
 * Python is 2.7, and fakes reject the options that its coreutils, util-linux, iproute2 and systemd lack. The kernel stays
 * this machine's.
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { ensurePackageGroup } from "./assets";
import type { Disk } from "./disk";
import { runOrThrow } from "./shell";

/** The file on a host that has a line for each flush of all its disks. */
export const WHOLE_HOST_SYNCS = "/var/log/whole-host-syncs";

const FAKED_PROGRAMS = ["sync", "ss", "setsid", "systemctl", "systemd-run"];

export async function installOldTools(disk: Disk): Promise<void> {
  for (const name of FAKED_PROGRAMS) {
    rmSync(disk.resolvePath(`/usr/local/bin/${name}`), { force: true });
    disk.copy(`/usr/local/bin/${name}`, join(__dirname, "boot/old-tool.sh"), 0o755);
  }
  disk.write(WHOLE_HOST_SYNCS, "", 0o666);
  disk.createSymlink("/usr/bin/sh", "bash");
  for (const name of ["iptables", "ip6tables"])
    disk.createSymlink(`/usr/sbin/${name}`, "xtables-legacy-multi");
  const python = join(await ensurePackageGroup("old-python"), "usr");
  await runOrThrow(["cp", "-a", join(python, "bin"), join(python, "lib"), disk.resolvePath("/usr")]);
  for (const name of ["python", "python2"]) disk.createSymlink(`/usr/bin/${name}`, "python2.7");
  // In an overlay, this device is a whiteout, which hides the file of the lower layers.
  for (const path of ["/usr/sbin/nft", "/usr/bin/python3"])
    await runOrThrow(["mknod", disk.resolvePath(path), "c", "0", "0"]);
}
