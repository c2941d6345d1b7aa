/**
 * One host of the lab: power it on, cut its power, unplug it, and run programs on it as root.
 *
 * A host is off when its first process is gone. By then, the kernel has ended everything else on the host and unmounted
 * its disk.
 */
import { spawn } from "node:child_process";
import {
  appendFileSync,
  existsSync,
  openSync,
  closeSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { readNamespaceTcpConnections, listProcessSockets, type LabSocketAddress } from "./connections";
import { getHostDir, getLayersDir, SSH_PORT, getLabStateDir, type HostSpec } from "./layout";
import { getNamespaceName, plugInHost, unplugHost } from "./network";
import type { LoopDisks } from "./power";
import { ROLE_SETUPS } from "./roles";
import {
  readPidNamespace,
  readTextOrEmpty,
  groupProcessesByNamespace,
  readProcessStartTime,
  tryOrUndefined,
} from "./processes";
import { runAndCapture, type Output } from "./shell";
import { pollUntil } from "./wait";
import { createHostCgroup } from "./cgroup";

const SERVER_LOG = "/var/log/zookeeper/zookeeper.log";

export class LabHost {
  protected readonly bootTimeoutMs: number = 60_000;

  /**
   * @param systemd whether the host's init is the real systemd rather than a shell script
   * @param disks absent unless the lab has real power failures
   */
  constructor(
    readonly spec: HostSpec,
    private readonly systemd = false,
    readonly disks?: LoopDisks,
  ) {}

  get name(): string {
    return this.spec.name;
  }

  isOn(): boolean {
    return this.findInitPid() !== undefined;
  }

  /** Powers the host on and waits for its sshd. It does not wait for the host's services. */
  async start(): Promise<void> {
    if (this.isOn()) return;
    const command = await this.prepareBoot();
    await plugInHost(this.name);
    const directory = getHostDir(this.name);
    const console = openSync(join(directory, "console.log"), "a");
    const child = spawn("nsenter", [`--net=/run/netns/${getNamespaceName(this.name)}`, ...command], {
      detached: true,
      stdio: ["ignore", console, console],
    });
    closeSync(console);
    child.unref();
    await pollUntil(`${this.name}: first process`, async () => {
      const pid = child.pid && findFirstChildPid(child.pid);
      if (!pid) return readConsoleTail(directory);
      writeFileSync(join(directory, "first-process"), `${pid} ${readProcessStartTime(pid)}`);
      return undefined;
    });
    await pollUntil(
      `${this.name}: sshd`,
      () => (this.isOn() ? probeSshd(this.spec.address) : this.describeBootFailure()),
      this.bootTimeoutMs,
    );
  }

  /**
   * Cuts the power. The link goes down first, so that no peer sees its connections close. Unflushed writes are lost only if
   * the host has {@link disks}. ZooKeeper's log always ends with zero bytes afterwards.
   */
  async kill(): Promise<void> {
    const pid = this.findInitPid();
    await unplugHost(this.name);
    if (pid === undefined) return;
    const started = readProcessStartTime(pid);
    const stop = async () => {
      process.kill(pid, "SIGKILL");
      await pollUntil(`${this.name}: off`, async () =>
        started !== undefined && readProcessStartTime(pid) === started
          ? `process ${pid} is still there`
          : undefined,
      );
    };
    await (this.disks?.cutPower(stop) ?? stop());
    rmSync(join(getHostDir(this.name), "first-process"), { force: true });
    // ext4 may have stored a file's new size, but not its last block.
    const log = join(this.ownDisk, SERVER_LOG);
    if (existsSync(log)) appendFileSync(log, Buffer.alloc(3572));
  }

  /** Sends SIGTERM to every process and then cuts the power, which leaves the disk in a clean state for saving. */
  async shutDown(): Promise<void> {
    if (this.isOn()) {
      const idle = "^(sh|systemd|sleep|ps|grep|seq)$";
      const quiet = `kill -TERM -1; for i in $(seq 200); do ps -e -o comm= | grep -qvE '${idle}' || exit 0; sleep 0.05; done`;
      await this.exec(["sh", "-c", quiet]);
      await this.disks?.flush();
    }
    await this.kill();
  }

  /** Takes the host off the network. The host keeps running. */
  partition(): Promise<void> {
    return unplugHost(this.name);
  }

  /**
   * Puts the host back on the network, and waits until it is reachable. Without the wait, an ARP lookup that began
   * during the partition could still fail the next connections.
   */
  async heal(): Promise<void> {
    await plugInHost(this.name);
    if (this.isOn()) await pollUntil(`${this.name}: sshd`, () => probeSshd(this.spec.address));
  }

  /** Runs a program on the host as root through nsenter instead of SSH, so that it also works on a partitioned host. */
  exec(argv: readonly string[], input = ""): Promise<Output> {
    return runAndCapture(this.buildNsenterCommand(argv), input);
  }

  /** The command line that runs `argv` on the host from this machine. */
  buildNsenterCommand(argv: readonly string[]): string[] {
    const pid = this.findInitPid();
    if (pid === undefined)
      throw new Error(`${this.name} is off. Start it: npm run lab -- start ${this.name}`);
    const path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    const environment = ["env", "-i", path, "HOME=/root", "USER=root", "LANG=C.UTF-8", "TERM=dumb"];
    const namespaces = ["-m", "-u", "-i", "-n", "-p"];
    return ["nsenter", "-t", String(pid), ...namespaces, "--", ...environment, ...argv];
  }

  /**
   * Maps a path on the running host to a path on this machine, so that the file can be read without running a command
   * on the host.
   */
  toMachinePath(path: string): string {
    return `/proc/${this.findInitPid()}/root${path}`;
  }

  /** Reads a file without running a command on the host. Returns undefined if the file cannot be read. */
  readFile(path: string): Buffer | undefined {
    return tryOrUndefined(() => readFileSync(this.toMachinePath(path)));
  }

  /** The overlay's upper directory on this machine, which holds the files that were written on the host. */
  get ownDisk(): string {
    return join(getHostDir(this.name), "upper");
  }

  /** The PID namespace of the host's processes; undefined if the host is off. */
  getPidNamespace(): string | undefined {
    const pid = this.findInitPid();
    return pid === undefined ? undefined : readPidNamespace(pid);
  }

  /** Lists the remote addresses connected to a port of the host. Reads /proc, so no command runs on the host. */
  listConnectedPeers(port: number): LabSocketAddress[] {
    const connections = readNamespaceTcpConnections(this.findInitPid());
    return connections.filter(({ local }) => local.port === port).map(({ remote }) => remote);
  }

  /**
   * Lists the local address of each connection that the host's sshd holds, including the tunnels that it opens for the
   * operator.
   */
  listSshdLocalAddresses(): LabSocketAddress[] {
    return this.listConnectionsHeldBy(/^sshd/).map(({ local }) => local);
  }

  /** Lists the connections that are open in the processes whose command line matches. */
  listConnectionsHeldBy(commandLine: RegExp): { local: LabSocketAddress; remote: LabSocketAddress }[] {
    const processes = groupProcessesByNamespace().get(this.getPidNamespace() ?? "") ?? [];
    const sockets = processes
      .filter(({ line }) => commandLine.test(line))
      .flatMap(({ pid }) => listProcessSockets(pid));
    return readNamespaceTcpConnections(this.findInitPid()).filter(({ socket }) => sockets.includes(socket));
  }

  /** @returns a command whose first child is the host's first process */
  protected async prepareBoot(): Promise<string[]> {
    await this.disks?.create();
    const layers = ROLE_SETUPS[this.spec.role].layers
      .map((layer) => `${join(getLayersDir(), layer)}:`)
      .join("");
    return [
      ...(this.systemd ? [...(await createHostCgroup(this.name)), "unshare", "--cgroup"] : ["unshare"]),
      ..."--mount --uts --ipc --pid --fork --kill-child".split(" "),
      ...["sh", join(__dirname, "boot/first-process.sh"), this.name, getHostDir(this.name), layers],
      ...[getLabStateDir(), this.systemd ? "systemd" : "sh"],
    ];
  }

  private findInitPid(): number | undefined {
    const [pid = "", started] = readTextOrEmpty(join(getHostDir(this.name), "first-process")).split(" ");
    return pid !== "" && readProcessStartTime(Number(pid)) === started ? Number(pid) : undefined;
  }

  private async describeBootFailure(): Promise<string> {
    return `its first process ended: ${readConsoleTail(getHostDir(this.name))}`;
  }
}

function findFirstChildPid(pid: number): number | undefined {
  return Number(readTextOrEmpty(`/proc/${pid}/task/${pid}/children`).trim().split(" ")[0]) || undefined;
}

function readConsoleTail(directory: string): string {
  return (
    readFileSync(join(directory, "console.log"), "utf8").trim().split("\n").slice(-3).join(" | ") ||
    "(no output)"
  );
}

/** Returns undefined if an SSH server answers, or else the reason for the failure. */
function probeSshd(address: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connect({ host: address, port: SSH_PORT, timeout: 1_000 });
    socket.once("data", (data: Buffer) => {
      socket.destroy();
      resolve(data.toString().startsWith("SSH-") ? undefined : "something that is not sshd answers");
    });
    socket.once("timeout", () => socket.destroy(new Error("no answer")));
    socket.once("error", (error) => resolve(error.message));
  });
}
