/**
 * A lab host that is a virtual machine: Debian 12 with its own kernel, a real boot, sshd with PAM, and SELinux enforcing.
 *
 * QEMU runs in the host's network namespace, in place of its first process. Power cuts, partitions and `lab down` therefore
 * work as for any host. The processor is emulated, so the machine needs no KVM, and is many times slower than other hosts.
 */
import { existsSync, mkdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { quote } from "../../core/engine/commands";
import { MigrationError } from "../../core/engine/errors";
import { ensureMachineImage, ensurePackageGroup, LIBRARY_DIR } from "./assets";
import { getClientKeyFile, getHostKeyFile } from "./disk";
import { LabHost } from "./host";
import { BRIDGE_ADDRESS, getHostDir, getLayersDir, NETWORK_PREFIX, type HostSpec } from "./layout";
import { connectTapDevice, TAP_DEVICE } from "./network";
import { requireLoopDevices } from "./power";
import { runOrThrow } from "./shell";
import type { SourceLayoutName } from "./source-layouts";

/** Without address randomization, QEMU can reuse its translation of a program, which then starts four times as fast. */
const KERNEL_ARGUMENTS =
  "root=/dev/vda rw console=ttyS0 quiet net.ifnames=0 security=selinux mitigations=off norandmaps";

/**
 * With only a fair share of a busy machine, the emulated core is too slow for ZooKeeper's timeouts. Linux may share the CPU
 * between sessions first (sched(7), "autogroup"), and the host is a session of its own. This prefix must not fork, because the lab
 * would take that child for the host.
 */
const RAISE_PRIORITY = [
  "nice",
  "-n",
  "-8",
  "sh",
  "-c",
  '{ echo -8 >/proc/self/autogroup; } 2>/dev/null; exec "$@"',
  "sh",
];

/**
 * Downloads QEMU and builds the image, unless they are cached.
 * @throws MigrationError if the host cannot be a virtual machine
 */
export async function prepareVirtualMachine(
  spec: HostSpec | undefined,
  layout: SourceLayoutName,
): Promise<void> {
  // The other layouts start their server through the lab's init, or need packages of this machine.
  if (spec?.role !== "new-zookeeper" && !(spec?.role === "old-zookeeper" && layout === "ansible")) {
    throw new MigrationError(
      "lab-machine-unsupported",
      "The virtual machine can be one of the scenario's new hosts, or with --layout ansible an old one.",
    );
  }
  if (process.arch !== "x64")
    throw new MigrationError("lab-machine-needs-x86", "The virtual machine can be built only on x86-64.");
  requireLoopDevices();
  await ensurePackageGroup("qemu");
  await ensureMachineImage();
}

export class VirtualMachine extends LabHost {
  protected override readonly bootTimeoutMs = 300_000;

  /** It lies among the host's own files, so that it is saved, restored and reset with them. */
  private readonly diskFile = join(this.ownDisk, "disk");

  /** Runs `argv` over SSH, so it fails while the machine is partitioned. */
  override buildNsenterCommand(argv: readonly string[]): string[] {
    const options = [
      "BatchMode=yes",
      "LogLevel=ERROR",
      "KexAlgorithms=curve25519-sha256",
      "ServerAliveInterval=20",
      `KnownHostsCommand=/bin/sed "s/^/%h /" "${getHostKeyFile(this.name)}.pub"`,
      "UserKnownHostsFile=/dev/null",
    ].flatMap((option) => ["-o", option]);
    const login = ["-i", getClientKeyFile("root"), `root@${this.spec.address}`];
    return ["ssh", "-F", "/dev/null", ...options, ...login, argv.map(quote).join(" ")];
  }

  override async shutDown(): Promise<void> {
    if (this.isOn()) await runOrThrow(this.buildNsenterCommand(["sync"]));
    await this.kill();
  }

  override toMachinePath(): never {
    throw new Error(`${this.name} is a virtual machine, whose files can be read only with exec.`);
  }

  override getPidNamespace(): never {
    throw new Error(`${this.name} is a virtual machine, whose processes can be listed only with exec.`);
  }

  override listConnectedPeers(): never {
    throw new Error(`${this.name} is a virtual machine, whose connections can be listed only with exec.`);
  }

  protected override async prepareBoot(): Promise<string[]> {
    const image = await ensureMachineImage();
    if (!existsSync(this.diskFile)) await this.createDisk(image);
    await connectTapDevice(this.name);
    const qemu = join(await ensurePackageGroup("qemu"), "usr");
    const libraries = join(qemu, LIBRARY_DIR);
    return [
      // The lab takes the first child of this command for the host.
      ...[...RAISE_PRIORITY, "unshare", "--fork", "--kill-child"],
      ...["env", `LD_LIBRARY_PATH=${libraries}`, `QEMU_MODULE_DIR=${libraries}/qemu`],
      ...[
        join(qemu, "bin/qemu-system-x86_64"),
        "-L",
        join(qemu, "share/qemu"),
        "-L",
        join(qemu, "share/seabios"),
      ],
      ..."-accel tcg,tb-size=512 -cpu Nehalem -m 1536 -nodefaults -display none -serial stdio".split(" "),
      ...["-kernel", join(image, "kernel"), "-initrd", join(image, "initrd"), "-append", KERNEL_ARGUMENTS],
      // Killing QEMU loses the machine's page cache, but none of the writes that have reached this machine's.
      ...["-drive", `file=${this.diskFile},format=raw,if=virtio,cache=unsafe`, "-device", "virtio-rng-pci"],
      ...["-netdev", `tap,id=lab,ifname=${TAP_DEVICE},script=no,downscript=no`],
      ...["-device", "virtio-net-pci,netdev=lab,romfile="],
    ];
  }

  private async createDisk(image: string): Promise<void> {
    const unfinished = `${this.diskFile}.new`;
    const mountPoint = join(getHostDir(this.name), "root");
    const release = this.spec.role === "old-zookeeper" ? join(getLayersDir(), "old-zookeeper") : "";
    mkdirSync(mountPoint, { recursive: true });
    await runOrThrow(["cp", "--sparse=always", "--reflink=auto", join(image, "disk"), unfinished]);
    await runOrThrow([
      ...["unshare", "--mount", "sh", join(__dirname, "boot/fill-machine-disk.sh")],
      ...[
        unfinished,
        mountPoint,
        this.ownDisk,
        release,
        `${this.spec.address}/${NETWORK_PREFIX}`,
        BRIDGE_ADDRESS,
      ],
    ]);
    renameSync(unfinished, this.diskFile);
  }
}
