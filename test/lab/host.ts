/**
 * One host of the lab: power it on, cut its power, unplug it, and run programs on it as root.
 *
 * A host is off when its first process is gone. By then, the kernel has ended everything else on the host and unmounted
 * its disk.
 */
import { spawn } from "node:child_process";
import { openSync, closeSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { connectionsSeenBy, socketsOf, type End } from "./connections";
import { hostDir, layersDir, SSH_PORT, stateDir, type HostSpec } from "./layout";
import { namespaceOf, plug, unplug } from "./network";
import { PARTS } from "./parts";
import { pidNamespaceOf, readText, runningIn, startTime, unlessGone } from "./processes";
import { capture, type Output } from "./shell";
import { until } from "./wait";
import { inCgroup } from "./cgroup";

export class LabHost {
  /** @param systemd whether the host's init is the real systemd rather than a shell script */
  constructor(
    readonly spec: HostSpec,
    private readonly systemd = false,
  ) {}

  get name(): string {
    return this.spec.name;
  }

  isOn(): boolean {
    return this.firstProcess() !== undefined;
  }

  /** Powers the host on and waits for its sshd. It does not wait for the host's services. */
  async start(): Promise<void> {
    if (this.isOn()) return;
    await plug(this.name);
    const folder = hostDir(this.name);
    const console = openSync(join(folder, "console.log"), "a");
    const layers = PARTS[this.spec.role].layers.map((layer) => `${join(layersDir(), layer)}:`).join("");
    const boot = join(__dirname, "boot/first-process.sh");
    const child = spawn(
      "nsenter",
      [
        `--net=/run/netns/${namespaceOf(this.name)}`,
        ...(this.systemd ? [...(await inCgroup(this.name)), "unshare", "--cgroup"] : ["unshare"]),
        ..."--mount --uts --ipc --pid --fork --kill-child".split(" "),
        ...["sh", boot, this.name, folder, layers, stateDir(), this.systemd ? "systemd" : "sh"],
      ],
      { detached: true, stdio: ["ignore", console, console] },
    );
    closeSync(console);
    child.unref();
    await until(`${this.name}: first process`, async () => {
      const pid = child.pid && childOf(child.pid);
      if (!pid) return readConsole(folder);
      writeFileSync(join(folder, "first-process"), `${pid} ${startTime(pid)}`);
      return undefined;
    });
    await until(`${this.name}: sshd`, () =>
      this.isOn() ? greeting(this.spec.address) : this.saysWhyItDied(),
    );
  }

  /** Cuts the power. The link goes down first, so that no peer sees its connections close. The disk stays as it is. */
  async kill(): Promise<void> {
    const pid = this.firstProcess();
    await unplug(this.name);
    if (pid === undefined) return;
    process.kill(pid, "SIGKILL");
    await until(`${this.name}: off`, async () => (this.isOn() ? `process ${pid} is still there` : undefined));
    rmSync(join(hostDir(this.name), "first-process"), { force: true });
  }

  /** Sends SIGTERM to every process and then cuts the power, which leaves the disk in a clean state for saving. */
  async shutDown(): Promise<void> {
    if (this.isOn()) {
      const idle = "^(sh|systemd|sleep|ps|grep|seq)$";
      const quiet = `kill -TERM -1; for i in $(seq 200); do ps -e -o comm= | grep -qvE '${idle}' || exit 0; sleep 0.05; done`;
      await this.exec(["sh", "-c", quiet]);
    }
    await this.kill();
  }

  /** Takes the host off the network. The host keeps running. */
  partition(): Promise<void> {
    return unplug(this.name);
  }

  /**
   * Puts the host back on the network, and waits until it is reachable. Without the wait, an ARP lookup that began
   * during the partition could still fail the next connections.
   */
  async heal(): Promise<void> {
    await plug(this.name);
    if (this.isOn()) await until(`${this.name}: sshd`, () => greeting(this.spec.address));
  }

  /** Runs a program on the host as root through nsenter instead of SSH, so that it also works on a partitioned host. */
  exec(argv: readonly string[], input = ""): Promise<Output> {
    return capture(this.enter(argv), input);
  }

  /** The command line that runs `argv` on the host from this machine. */
  enter(argv: readonly string[]): string[] {
    const pid = this.firstProcess();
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
  seenFromOutside(path: string): string {
    return `/proc/${this.firstProcess()}/root${path}`;
  }

  /** Reads a file without running a command on the host. Returns undefined if the file cannot be read. */
  peek(path: string): Buffer | undefined {
    return unlessGone(() => readFileSync(this.seenFromOutside(path)));
  }

  /** The directory on this machine with the host's own part of its disk, without the layers below. */
  get ownDisk(): string {
    return join(hostDir(this.name), "upper");
  }

  /** The PID namespace of the host's processes; undefined if the host is off. */
  pidNamespace(): string | undefined {
    const pid = this.firstProcess();
    return pid === undefined ? undefined : pidNamespaceOf(pid);
  }

  /** Lists the remote addresses connected to a port of the host. Reads /proc, so no command runs on the host. */
  connectedTo(port: number): End[] {
    const connections = connectionsSeenBy(this.firstProcess());
    return connections.filter(({ local }) => local.port === port).map(({ remote }) => remote);
  }

  /**
   * Lists the local address of each connection that the host's sshd holds, including the tunnels that it opens for the
   * operator.
   */
  heldBySshd(): End[] {
    const processes = runningIn().get(this.pidNamespace() ?? "") ?? [];
    const sockets = processes
      .filter(({ line }) => line.startsWith("sshd"))
      .flatMap(({ pid }) => socketsOf(pid));
    const connections = connectionsSeenBy(this.firstProcess());
    return connections.filter(({ socket }) => sockets.includes(socket)).map(({ local }) => local);
  }

  private firstProcess(): number | undefined {
    const [pid = "", started] = readText(join(hostDir(this.name), "first-process")).split(" ");
    return pid !== "" && startTime(Number(pid)) === started ? Number(pid) : undefined;
  }

  private async saysWhyItDied(): Promise<string> {
    return `its first process ended: ${readConsole(hostDir(this.name))}`;
  }
}

function childOf(pid: number): number | undefined {
  return Number(readText(`/proc/${pid}/task/${pid}/children`).trim().split(" ")[0]) || undefined;
}

function readConsole(folder: string): string {
  return (
    readFileSync(join(folder, "console.log"), "utf8").trim().split("\n").slice(-3).join(" | ") ||
    "(no output)"
  );
}

/** Returns undefined if an SSH server answers, or else the reason for the failure. */
function greeting(address: string): Promise<string | undefined> {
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
