/**
 * Reads what OpenSSH on this machine knows about a host: its entry in ~/.ssh/config, and its key in known_hosts.
 *
 * It runs `ssh -G`, so that Include, Match, patterns and jump hosts work exactly as with `ssh`.
 * If OpenSSH is not installed, nothing is known.
 */
import { existsSync } from "node:fs";
import { userInfo } from "node:os";
import { MigrationError } from "../engine/errors";
import { resolveLocalPath } from "../host/local-path";
import { buildHostKeyOnlyConfig } from "./host-key-config";
import { DEFAULT_SSH_PORT, lookUpKnownHost, type KnownHost } from "./known-hosts";
import { readSshSettings, type SshQuery, type SshSettings } from "./ssh-settings";

export interface SshEntry extends KnownHost {
  /** The address to connect to: HostName, or the host as it was written. */
  readonly host: string;
  readonly port: number;
  /** Undefined if the configuration names no user. */
  readonly user?: string;
  /** Files of private keys, in the order in which they are tried. They may not exist. */
  readonly keyFiles: readonly string[];
  /** Socket of an SSH agent, if it is not the agent of the user's login. */
  readonly agent?: string;
  /** The setting RevokedHostKeys. */
  readonly revokedKeysFile?: string;
  /** The jump hosts: `ops@bastion:2222`. The last one is next to the host. */
  readonly jumps: readonly string[];
  /** Whether a program makes the connection. The command itself is left to `ssh`, and is never copied or shown. */
  readonly hasProxyCommand?: boolean;
  /** Whether the login uses a certificate, or one particular key of an agent, which our built-in client, ssh2, cannot do. */
  readonly needsOpenSshLogin?: boolean;
  /**
   * The configuration file to pass to `ssh -F` if that program later makes the connection. It includes the same files as this
   * lookup, after some lines that make the check of the host key stricter.
   */
  readonly configText?: string;
}

/** Asks OpenSSH; undefined when it is not installed. */
export type SshConfigLookup = (query: SshQuery) => SshEntry | undefined;

/** @param configFile is read instead of ~/.ssh/config and the system's file. `none` reads no file, as with `ssh -F`. */
export function createSshConfigLookup(configFile?: string): SshConfigLookup {
  const includes = listConfigFiles(configFile)
    .map((file) => `Include "${file}"\n`)
    .join("");
  const entries = new Map<string, SshEntry | undefined>();
  return (query) => {
    const id = JSON.stringify([query.host, query.user, query.port]);
    return entries.getOrInsertComputed(id, () => resolveSshEntry(query, includes));
  };
}

function listConfigFiles(configFile: string | undefined): string[] {
  if (configFile === undefined) return ["~/.ssh/config", "/etc/ssh/ssh_config"];
  if (configFile === "none") return [];
  const path = resolveLocalPath(configFile);
  if (existsSync(path)) return [path];
  throw new MigrationError("ssh-config-missing", `ssh.configFile: found no file ${path}. Correct the path.`);
}

/**
 * If no file names a user, `ssh -G` prints the current user, as if a file had named that one. To tell the two cases apart, the
 * lookup appends this made-up user to the configuration. `ssh` uses the first value that it finds, so any real setting wins.
 */
const NO_USER = "nobody-is-named";

/** @param includes the `Include` lines for the operator's configuration files */
function resolveSshEntry(query: SshQuery, includes: string): SshEntry | undefined {
  const settings = readSshSettings(query, `${includes}Host *\n  User ${NO_USER}\n`);
  if (!settings) return undefined;

  const host = settings.get("hostname") ?? query.host;
  const port = Number(settings.get("port") ?? DEFAULT_SSH_PORT);
  const user = settings.get("user") ?? NO_USER;
  const agent = settings.get("identityagent");
  const keyFiles = listKeyFiles(settings, { writtenHost: query.host, host, port, user });
  return {
    host,
    port,
    user: user === NO_USER ? undefined : user,
    keyFiles,
    needsOpenSshLogin: needsOpenSshLogin(settings, keyFiles),
    configText: `${buildHostKeyOnlyConfig(query.host)}${includes}`,
    agent: agent === "SSH_AUTH_SOCK" ? undefined : agent,
    revokedKeysFile: settings.get("revokedhostkeys"),
    ...parseJumpHosts(settings.get("proxyjump"), settings.get("proxycommand")),
    ...lookUpKnownHost({ host, port, alias: settings.get("hostkeyalias") }, listKnownHostsFiles(settings)),
  };
}

interface Login {
  readonly writtenHost: string;
  readonly host: string;
  readonly port: number;
  readonly user: string;
}

/** `ssh -G` prints a path such as `~/.ssh/%h.key` with its tokens. They are listed under TOKENS in ssh_config(5). */
function listKeyFiles(settings: SshSettings, { writtenHost, host, port, user }: Login): string[] {
  const tokens = { d: "~", h: host, n: writtenHost, p: String(port), r: user, u: userInfo().username };
  return settings.getAll("identityfile").map((file) => expandSshTokens(file, tokens));
}

function expandSshTokens(path: string, tokens: Readonly<Record<string, string>>): string {
  return path.replace(/%(.)/g, (match, token: string) => (token === "%" ? "%" : (tokens[token] ?? match)));
}

function needsOpenSshLogin(settings: SshSettings, keyFiles: readonly string[]): boolean {
  const hasCertificate =
    settings.get("certificatefile") !== undefined ||
    keyFiles.some((file) => existsSync(resolveLocalPath(`${file}-cert.pub`)));
  const selectsAgentKey =
    settings.get("identitiesonly") === "yes" && keyFiles.some((file) => file.endsWith(".pub"));
  return hasCertificate || selectsAgentKey;
}

/** The old way to name a jump host, before there was ProxyJump: `ssh -W %h:%p bastion` or `ssh bastion -W %h:%p`, each with an optional `-q`. */
const JUMP_COMMAND_PATTERN =
  /^(?:\S*\/)?ssh (?:-q )?(?:-W \[?%h\]?:%p (?:-q )?([^\s-]\S*)|([^\s-]\S*) (?:-q )?-W \[?%h\]?:%p)$/;

function parseJumpHosts(
  jump: string | undefined,
  command: string | undefined,
): Pick<SshEntry, "jumps" | "hasProxyCommand"> {
  if (jump !== undefined) return { jumps: jump.split(",") };
  const [, hostAfterFlag, hostBeforeFlag] = JUMP_COMMAND_PATTERN.exec(command ?? "") ?? [];
  const host = hostAfterFlag ?? hostBeforeFlag;
  return host === undefined ? { jumps: [], hasProxyCommand: command !== undefined } : { jumps: [host] };
}

/** Each of the two settings may have several paths, separated by spaces. */
function listKnownHostsFiles(settings: SshSettings): string[] {
  const values = [...settings.getAll("userknownhostsfile"), ...settings.getAll("globalknownhostsfile")];
  return values.flatMap((paths) => paths.split(" "));
}
