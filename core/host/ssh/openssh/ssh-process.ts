/**
 * Runs the system's `ssh` for a connection. The operator's own configuration decides how it reaches the host and logs in.
 * The address, port, user and host key are those of the connection, as with ssh2.
 */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Readable, Writable } from "node:stream";
import type { Connection, SystemSsh } from "../../contract";
import { resolveLocalPath } from "../../local-path";
import { readShellText } from "../../script";
import { findAgentSocket } from "../auth-methods";
import { formatHostKey, parseHostKey } from "../host-key";

/** The host's name in the temporary known_hosts. It also tells this host from a jump host in the messages of `ssh`. */
export const HOST_KEY_ALIAS = "pulumi-zookeeper-host";

const FIXED_OPTIONS = [
  // Nobody could answer a prompt in a provider process, or in the middle of a cutover.
  "BatchMode=yes",
  "ConnectionAttempts=1",
  "LogLevel=INFO",
  // Turn off what the operator's configuration may add to an interactive session.
  "ClearAllForwardings=yes",
  "ControlPersist=no",
  "ForwardAgent=no",
  "ForwardX11=no",
  "PermitLocalCommand=no",
  // Trust no host key but the one in the temporary known_hosts.
  `HostKeyAlias=${HOST_KEY_ALIAS}`,
  "GlobalKnownHostsFile=/dev/null",
  "CheckHostIP=no",
  "HashKnownHosts=no",
  "NoHostAuthenticationForLocalhost=no",
  "UpdateHostKeys=no",
  "VerifyHostKeyDNS=no",
];

const MAX_OUTPUT_CHARS = 16 * 1024;

export class SshProcess {
  /** The control socket, which appears after the login. */
  readonly controlPath: string;
  hasExited = false;
  /** What `ssh` and its ProxyCommand have printed. */
  output = "";
  private readonly directory = createPrivateDirectory();
  private readonly configPath = join(this.directory, "config");
  private readonly knownHostsPath = join(this.directory, "known_hosts");
  private readonly child: ChildProcessByStdio<Writable, null, Readable>;

  /** @param extraOptions as `Name=value` */
  constructor(connection: Connection, systemSsh: SystemSsh, extraOptions: readonly string[]) {
    this.controlPath = join(this.directory, "control");
    writeFileSync(this.configPath, systemSsh.configText);
    writeFileSync(this.knownHostsPath, formatKnownHosts(connection));

    const options = [...extraOptions, ...FIXED_OPTIONS, ...this.listHostOptions(connection, systemSsh)];
    const env = { ...process.env };
    const agent = connection.agentSocketPath === undefined ? undefined : findAgentSocket(connection);
    if (agent !== undefined) {
      options.push("IdentityAgent=SSH_AUTH_SOCK");
      env["SSH_AUTH_SOCK"] = agent;
    }
    const args = [...this.listArguments(connection, options), "--", systemSsh.destination];

    // In its own process group, `ssh` also survives a Ctrl-C, after which a run still needs its connections.
    this.child = spawn("sh", ["-c", readShellText(join(__dirname, "run-ssh.sh")), "sh", ...args], {
      detached: true,
      stdio: ["pipe", "ignore", "pipe"],
      env,
    });
    this.child.stderr.setEncoding("utf8").on("data", (text: string) => this.collectOutput(text));
    this.child.on("error", (error) => this.collectOutput(error.message));
    this.child.on("close", () => (this.hasExited = true));
  }

  /** The key that `ssh` has accepted for a connection without a `hostKey`. */
  readAcceptedHostKey(): string | undefined {
    // The line reads `ALIAS TYPE KEY`.
    return /^\S+ (\S+ \S+)/.exec(readFileSync(this.knownHostsPath, "utf8"))?.[1];
  }

  /** Returns the end of the output as one line for a message, and forgets the output. */
  takeLastLines(): string {
    const lines = this.output.split(/[\r\n]+/).filter((line) => line.trim() !== "");
    this.output = "";
    return lines.slice(-4).join("; ").replace(/\.$/, "");
  }

  /** Removes the files, which `ssh` no longer needs after the login. No other process can then use the control socket. */
  removeFiles(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }

  stop(): void {
    this.child.stdin.destroy();
    this.child.stderr.destroy();
    this.child.unref();
    this.removeFiles();
  }

  private listHostOptions(connection: Connection, { configuredHost }: SystemSsh): string[] {
    const { host, hostKey, insecureIgnoreHostKey } = connection;
    const options: string[] = [];
    // Override the address only if necessary, because that changes what `Match host` sees.
    if (host !== configuredHost) options.push(`HostName=${host.replaceAll("%", "%%")}`);
    options.push(`UserKnownHostsFile=${this.knownHostsPath}`);
    const acceptsAnyKey = hostKey === undefined && insecureIgnoreHostKey;
    options.push(`StrictHostKeyChecking=${acceptsAnyKey ? "no" : "yes"}`);
    return options;
  }

  private listArguments(connection: Connection, options: readonly string[]): string[] {
    const { port = 22, user = "root", privateKeyFile } = connection;
    // -N runs no command, and -M makes this process the master of the control socket.
    const args = ["-N", "-M", "-S", this.controlPath, "-F", this.configPath, "-p", String(port), "-l", user];
    if (privateKeyFile !== undefined) args.push("-i", resolveLocalPath(privateKeyFile));
    for (const option of options) args.push("-o", option);
    return args;
  }

  private collectOutput(text: string): void {
    this.output = (this.output + text).slice(-MAX_OUTPUT_CHARS);
  }
}

/** Returns a known_hosts file with the connection's host key, without its comment, or an empty one. */
function formatKnownHosts({ hostKey }: Connection): string {
  const key = parseHostKey(hostKey ?? "");
  return key ? `${HOST_KEY_ALIAS} ${formatHostKey(key.blob)}\n` : "";
}

/** A socket's path is limited to about 100 bytes, and `ssh` would interpret spaces and `%` in it. */
function createPrivateDirectory(): string {
  const isTmpdirUsable = /^[\w/.-]{1,60}$/.test(tmpdir());
  return mkdtempSync(join(isTmpdirUsable ? tmpdir() : "/tmp", "ssh-"));
}
