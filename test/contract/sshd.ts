/**
 * A real sshd on loopback for the contract tests. It has its own keys in a temporary directory and a free port, and is
 * ended by its pid.
 *
 * The set-up has unpacked this sshd, with its sudo, for the lab. Both are mounted over /usr and /etc in a separate
 * mount namespace. So nothing has to be installed on the machine, and what is installed there does not matter.
 */
import { execFileSync, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Connection } from "../../core/host/contract";
import { findAssets } from "../lab/assets";
import { SSHD_KEY_EXCHANGES } from "../lab/disk";
import { HAS_SINGLE_ID } from "../lab/user-namespace";
import { allocatePort } from "./free-port";

export interface Sshd {
  readonly connection: Connection;
  readonly port: number;
  /** A directory for the test's files; removed at the end. */
  readonly directory: string;
  /** What sshd has logged since it was last started. */
  readLog(): string;
  /** Signals every process that serves a connection, but not the listener. */
  signalSessions(signal: NodeJS.Signals): void;
  /** Simulates a power cut by killing the listener and all sessions at once. */
  kill(): Promise<void>;
  /** Starts the listener again after {@link kill}, on the same port with the same keys. */
  restart(): Promise<void>;
  stop(): Promise<void>;
}

let usesOpenSshClient = false;

/** Makes the connection of every sshd that this test file starts use the system's OpenSSH client instead of ssh2. */
export function useOpenSshClient(): void {
  usesOpenSshClient = true;
}

export const PLAIN_USER_PASSWORD = "correct horse";
/** From `openssl passwd -6`. */
const PLAIN_USER_HASH =
  "$6$test$7lClUiWZJR27bc3oCT5L8HeS9RjqZtYRStTUvgBUt4u8BIn7IFq6gB7NDBk/boaDuJpPtqBKxVAZf74ACYTpq1";

/** An unprivileged user with root's login key and dash as its shell. Each test supplies its own sudoers rules. */
export const PLAIN_USER = "ops";

/**
 * @param settings lines for sshd_config, for example `AllowTcpForwarding no`
 * @param sudoers the text of a file in /etc/sudoers.d, in addition to what Debian delivers
 * @param options.program an sshd from conda-forge, to run instead of Debian's
 */
export async function startSshd(
  settings: readonly string[] = [],
  sudoers = "",
  { program = "" } = {},
): Promise<Sshd> {
  if (process.getuid?.() !== 0) throw new Error("This suite needs root: run it again with sudo.");
  // sshd drops its privileges into this directory and does not start without it.
  mkdirSync("/run/sshd", { recursive: true, mode: 0o755 });
  if (program) mkdirSync("/var/empty", { recursive: true, mode: 0o755 });
  const directory = mkdtempSync(join(tmpdir(), "sshd-"));
  // Make the directory world-readable, because sshd reads the authorized key as the user who logs in.
  chmodSync(directory, 0o755);
  for (const name of ["host", "user"]) generateKeyPair(join(directory, name));
  const port = await allocatePort();
  writeFileSync(join(directory, "config"), renderSshdConfig(directory, port, settings));
  mkdirSync(join(directory, "home"));
  writeFileSync(join(directory, "home/.bashrc"), NOISY_BASHRC);
  mkdirSync(join(directory, "etc/sudoers.d"), { recursive: true });
  writeFileSync(join(directory, "etc/sudoers.d/test"), sudoers, { mode: 0o440 });

  let { listener, readLog } = await spawnSshd(directory, program);
  const connection: Connection = {
    host: "127.0.0.1",
    port,
    user: "root",
    ...(usesOpenSshClient
      ? {
          privateKeyFile: join(directory, "user"),
          systemSsh: () => ({ destination: "zk1", configuredHost: "zk1", configText: "", isRequired: true }),
        }
      : { privateKey: readFileSync(join(directory, "user"), "utf8") }),
    hostKey: readPublicKey(join(directory, "host.pub")),
    dialErrorLimit: 1,
    perDialTimeout: 5,
  };
  const signalSessions = (signal: NodeJS.Signals) => {
    for (const pid of listSshdDescendants(listener.pid as number)) signalIfRunning(pid, signal);
  };
  const kill = async () => {
    if (listener.exitCode !== null || listener.signalCode !== null) return;
    const exit = once(listener, "exit");
    const sessions = listSshdDescendants(listener.pid as number);
    listener.kill("SIGKILL");
    for (const pid of sessions) signalIfRunning(pid, "SIGKILL");
    await exit;
  };
  return {
    connection,
    port,
    directory,
    readLog: () => readLog(),
    signalSessions,
    kill,
    restart: async () => {
      ({ listener, readLog } = await spawnSshd(directory, program));
    },
    stop: async () => {
      await kill();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

/** A .bashrc that pollutes the output of every SSH command. It prints on both streams and omits the final newline. */
const NOISY_BASHRC = `echo "Welcome to this host"; echo "something is deprecated" >&2; printf "\\001 1 "`;

/** Generates an Ed25519 key pair at `path` and `path.pub`. */
export function generateKeyPair(path: string, passphrase = ""): void {
  execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", passphrase, "-C", "", "-f", path]);
}

/** Reads a public key in the form of the `hostKey` argument: type and base64. */
export function readPublicKey(path: string): string {
  return readFileSync(path, "utf8").trim();
}

function renderSshdConfig(directory: string, port: number, settings: readonly string[]): string {
  return [
    // The test's settings come first, because sshd uses the first value of a repeated keyword.
    ...settings,
    `ListenAddress 127.0.0.1:${port}`,
    `HostKey ${directory}/host`,
    SSHD_KEY_EXCHANGES,
    `PidFile none`,
    `AuthorizedKeysFile ${directory}/user.pub`,
    "StrictModes no",
    "PermitRootLogin yes",
    "PasswordAuthentication no",
    "UsePAM no",
    "UseDNS no",
    // The locale is Chinese, to test that parsing the messages of programs does not depend on the host's language.
    "SetEnv LANG=C.UTF-8 LANGUAGE=zh_CN",
    "",
  ].join("\n");
}

async function spawnSshd(
  directory: string,
  program: string,
): Promise<{ listener: ChildProcess; readLog: () => string }> {
  const base = join(findAssets().labPackages, "base");
  const argv = [
    "--mount",
    "sh",
    "-c",
    MOUNT_AND_START_SSHD,
    "sh",
    base,
    directory,
    join(directory, "config"),
    program,
  ];
  const child = spawn("unshare", argv, { stdio: ["ignore", "ignore", "pipe"], env: process.env });
  let stderr = "";
  await new Promise<void>((resolve, reject) => {
    child.stderr.on("data", (chunk: Buffer) => {
      stderr += chunk.toString();
      if (stderr.includes("Server listening on")) resolve();
    });
    child.on("exit", () => reject(new Error(`sshd did not start: ${stderr}`)));
  });
  return { listener: child, readLog: () => stderr };
}

/**
 * Mounts the unpacked packages ($1) over /usr and /etc, adds the accounts in a temporary directory ($2), and execs sshd
 * with its configuration ($3), so that the spawned process is the listener. Another sshd ($4) may lie in root's home.
 */
const MOUNT_AND_START_SSHD = `
set -e
# In a container, /etc/hosts is a mount, which the overlay would hide.
cp /etc/passwd /etc/shadow /etc/hosts "$2/etc"
grep -q "^sshd:" /etc/passwd || echo "sshd:x:${HAS_SINGLE_ID ? "0:0" : "901:65534"}::/run/sshd:/usr/sbin/nologin" >> "$2/etc/passwd"
echo "${PLAIN_USER}:x:1900:65534::/tmp:/bin/dash" >> "$2/etc/passwd"
echo '${PLAIN_USER}:${PLAIN_USER_HASH}:19000:0:99999:7:::' >> "$2/etc/shadow"
mount -t overlay -o "lowerdir=\${PULUMI_ZOOKEEPER_UUTILS:+$PULUMI_ZOOKEEPER_UUTILS/..:}$1/usr:/usr" overlay /usr
mount -t overlay -o "lowerdir=$2/etc:$1/etc:/etc" overlay /etc
if [ -n "$4" ]; then exec "$4" -D -e -f "$3"; fi
mount --bind "$2/home" /root
exec /usr/sbin/sshd -D -e -f "$3"`;

/** The sshd processes below `pid`. They serve the connections. */
function listSshdDescendants(pid: number): number[] {
  const children = listProcesses().filter(
    (candidate) => candidate.parent === pid && candidate.name.startsWith("sshd"),
  );
  return children.flatMap((candidate) => [candidate.pid, ...listSshdDescendants(candidate.pid)]);
}

function listProcesses(): { pid: number; parent: number; name: string }[] {
  return readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .flatMap((name) => {
      try {
        const found = /^(\d+) \((.*)\) \S (\d+)/s.exec(readFileSync(`/proc/${name}/stat`, "utf8"));
        return found ? [{ pid: Number(found[1]), name: found[2] ?? "", parent: Number(found[3]) }] : [];
      } catch {
        return []; // The process exited while /proc was being read.
      }
    });
}

function signalIfRunning(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has already exited.
  }
}
