/**
 * Fills a host's disk before its first boot, with the files that the host has on top of this machine's root.
 *
 * Files are written directly into the overlay's upper layer while the host is off. The lower layers are never modified,
 * so wiping the upper layer returns the host to its initial state.
 */
import {
  appendFileSync,
  chownSync,
  copyFileSync,
  mkdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { BRIDGE_ADDRESS, classFlagsOf, hostDir, keysDir, type HostSpec } from "./layout";
import { must } from "./shell";

/** The lab's user without root rights. It logs in by key, and may use sudo without a password. */
export const PLAIN_USER = "sre";

interface Account {
  readonly user: string;
  readonly id: number;
  readonly home: string;
  readonly shell: string;
}
const ACCOUNTS: readonly Account[] = [
  { user: "sshd", id: 901, home: "/run/sshd", shell: "/usr/sbin/nologin" },
  { user: "clickhouse", id: 902, home: "/var/lib/clickhouse", shell: "/usr/sbin/nologin" },
  { user: PLAIN_USER, id: 1900, home: `/home/${PLAIN_USER}`, shell: "/bin/dash" },
];
export const CLICKHOUSE_UID = 902;

const SSHD_CONFIG = `Port 22
HostKey /etc/ssh/ssh_host_ed25519_key
PermitRootLogin prohibit-password
PasswordAuthentication no
KbdInteractiveAuthentication no
UsePAM no
UseDNS no
AllowTcpForwarding yes
SetEnv LC_MESSAGES=C.UTF-8 LANGUAGE=zh_CN
MaxStartups 200
MaxSessions 100
AcceptEnv LANG LC_*
Subsystem sftp /usr/lib/openssh/sftp-server
`;

/**
 * A deliberately noisy .bashrc, which bash runs before every SSH command, as on many real hosts. It prints on both
 * streams, omits the final newline, and sets JAVA_TOOL_OPTIONS, which makes every JVM print an extra line. That
 * variable also passes the class archive to the temporary server that compacts a snapshot, which does not get
 * `jvm.flags`.
 */
const NOISY_BASHRC = `echo "Welcome to this host"
echo "bashrc: something is deprecated" >&2
export JAVA_TOOL_OPTIONS="-Dlog4j2.formatMsgNoLookups=true ${classFlagsOf("target").join(" ")}"
printf "<?xml 1 "
`;

export class Disk {
  constructor(readonly host: string) {}

  /**
   * Maps a path on the host to its location in the overlay's upper layer on this machine. Use only while the host is
   * off.
   */
  at(path: string): string {
    return join(hostDir(this.host), "upper", path);
  }

  write(path: string, content: string | Buffer, mode = 0o644, owner = 0): void {
    this.folder(dirname(path));
    writeFileSync(this.at(path), content, { mode });
    chownSync(this.at(path), owner, owner);
  }

  copy(path: string, from: string, mode = 0o644): void {
    this.write(path, readFileSync(from, "utf8"), mode);
  }

  link(path: string, target: string): void {
    this.folder(dirname(path));
    symlinkSync(target, this.at(path));
  }

  /** Bind-mounts a directory of this machine at `path` on the host, from the next boot on. */
  share(path: string, directory: string): void {
    this.folder(path);
    appendFileSync(join(hostDir(this.host), "shared"), `${path} ${directory}\n`);
  }

  folder(path: string, mode = 0o755, owner?: number): void {
    mkdirSync(dirname(this.at(path)), { recursive: true, mode: 0o755 });
    mkdirSync(this.at(path), { recursive: true, mode });
    if (owner !== undefined) chownSync(this.at(path), owner, owner);
  }

  /**
   * Empties the disk and writes the files common to all hosts: accounts, keys, /etc/hosts, and the sshd and init
   * configuration.
   */
  async wipe(everyHost: readonly HostSpec[]): Promise<void> {
    const directory = hostDir(this.host);
    for (const part of ["upper", "work"]) rmSync(join(directory, part), { recursive: true, force: true });
    for (const part of ["upper", "work", "root"]) mkdirSync(join(directory, part), { recursive: true });
    writeFileSync(join(directory, "shared"), "");

    this.folder("/etc");
    for (const file of ["passwd", "group", "shadow"]) copyFileSync(`/etc/${file}`, this.at(`/etc/${file}`));
    for (const account of ACCOUNTS) this.account(account);
    this.write("/etc/hostname", `${this.host}\n`);
    this.write("/etc/hosts", hostsFile(everyHost));
    this.write("/etc/ssh/sshd_config", SSHD_CONFIG);
    this.copy("/etc/ssh/ssh_host_ed25519_key", hostKeyFile(this.host), 0o600);
    this.copy("/etc/ssh/ssh_host_ed25519_key.pub", `${hostKeyFile(this.host)}.pub`);
    this.folder("/root", 0o700);
    this.authorize("/root", "root", 0);
    this.folder(`/home/${PLAIN_USER}`, 0o755, 1900);
    this.authorize(`/home/${PLAIN_USER}`, PLAIN_USER, 1900);
    this.write(`/etc/sudoers.d/${PLAIN_USER}`, `${PLAIN_USER} ALL=(ALL) NOPASSWD: ALL\n`, 0o440);
    this.copy("/etc/lab/init.sh", join(__dirname, "boot/init.sh"), 0o755);
    this.copy("/etc/lab/systemd.sh", join(__dirname, "boot/systemd.sh"), 0o755);
    this.folder("/etc/lab/boot.d");
    this.copy("/usr/local/bin/ss", join(__dirname, "boot/ss-without-H.sh"), 0o755);
    this.copy("/usr/local/bin/zookeeper-serves", join(__dirname, "boot/zookeeper-serves.sh"), 0o755);
    const writers = readFileSync(join(__dirname, "boot/writers.sh"), "utf8");
    this.write("/usr/local/bin/writers", writers.replace("@BRIDGE_ADDRESS@", BRIDGE_ADDRESS), 0o755);
  }

  /** Installs a script that runs at every boot, unless `/etc/lab/boot.d/NAME.disabled` exists. */
  atBoot(name: string, script: string): void {
    this.write(`/etc/lab/boot.d/${name}`, script, 0o755);
  }

  private account({ user, id, home, shell }: Account): void {
    const known = readFileSync(this.at("/etc/passwd"), "utf8").split("\n");
    if (known.some((line) => line.startsWith(`${user}:`))) return;
    appendFileSync(this.at("/etc/passwd"), `${user}:x:${id}:${id}::${home}:${shell}\n`);
    appendFileSync(this.at("/etc/group"), `${user}:x:${id}:\n`);
    // "*", not "!": sshd takes "!" for a locked account and refuses its keys too.
    appendFileSync(this.at("/etc/shadow"), `${user}:*:19000:0:99999:7:::\n`);
  }

  private authorize(home: string, user: string, owner: number): void {
    this.write(`${home}/.bashrc`, NOISY_BASHRC, 0o644, owner);
    this.folder(`${home}/.ssh`, 0o700, owner);
    this.write(
      `${home}/.ssh/authorized_keys`,
      readFileSync(`${clientKeyFile(user)}.pub`, "utf8"),
      0o600,
      owner,
    );
  }
}

export const clientKeyFile = (user: string) => join(keysDir(), `client-${user}`);
export const hostKeyFile = (host: string) => join(keysDir(), `host-${host}`);

/** Creates one key for each user and each host. A wiped disk gets the same keys, so that an inventory stays valid. */
export async function createKeys(hosts: readonly HostSpec[]): Promise<void> {
  mkdirSync(keysDir(), { recursive: true, mode: 0o700 });
  const files = ["root", PLAIN_USER].map(clientKeyFile).concat(hosts.map((host) => hostKeyFile(host.name)));
  await Promise.all(
    files.map((file) => must(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "lab", "-f", file])),
  );
}

/** Returns `ssh-ed25519 AAAA…`, the form used by known_hosts and the `hostKey` argument. */
export function hostKeyOf(host: string): string {
  return readFileSync(`${hostKeyFile(host)}.pub`, "utf8")
    .split(" ")
    .slice(0, 2)
    .join(" ");
}

function hostsFile(hosts: readonly HostSpec[]): string {
  const lines = hosts.map((host) => `${host.address} ${host.name}`);
  return ["127.0.0.1 localhost", ...lines].join("\n") + "\n";
}
