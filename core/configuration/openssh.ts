/**
 * Reads what OpenSSH on this machine knows about a host: its entry in ~/.ssh/config, and its key in known_hosts.
 *
 * It runs `ssh -G`, so that Include, Match, patterns and jump hosts work exactly as with `ssh`.
 * If OpenSSH is not installed, nothing is known.
 */
import { hash } from "node:crypto";
import { existsSync } from "node:fs";
import { hostname, userInfo } from "node:os";
import { MigrationError } from "../engine/errors";
import { resolveLocalPath } from "../host/local-path";
import { buildHostKeyOnlyConfig } from "./host-key-config";
import { isKeyAmbiguous, probeHostKey } from "./host-key-probe";
import { DEFAULT_SSH_PORT, lookUpKnownHost, type KnownHost } from "./known-hosts";
import { readLoginSettings, type SshQuery, type SshSettings } from "./ssh-settings";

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
  /** The setting HostKeyAlias. */
  readonly hostKeyAlias?: string;
  /** The setting RevokedHostKeys. */
  readonly revokedKeysFiles?: readonly string[];
  /** Present if `hostKey` is only a guess. It connects to the host, and returns the key that `ssh` accepts from it. */
  readonly probeHostKey?: () => string | undefined;
  /** The jump hosts: `ops@bastion:2222`. The last one is next to the host. */
  readonly jumps: readonly string[];
  /** Whether a program makes the connection. The command itself is left to `ssh`, and is never copied or shown. */
  readonly hasProxyCommand?: boolean;
  /** Equal for the hosts that have the same jump hosts or ProxyCommand. */
  readonly routeId?: string;
  /** Whether the login has a setting that our built-in client, ssh2, cannot follow, such as a certificate. */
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
    const id = JSON.stringify([query.host, query.user, query.port, query.defaultUser]);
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

/** @param includes the `Include` lines for the operator's configuration files */
function resolveSshEntry(query: SshQuery, includes: string): SshEntry | undefined {
  const found = readLoginSettings(query, includes);
  if (!found) return undefined;
  const { settings, user, isUserNamed } = found;

  const host = settings.get("hostname") ?? query.host;
  const port = Number(settings.get("port") ?? DEFAULT_SSH_PORT);
  const login = { writtenHost: query.host, host, port, user };
  const tokens = { d: "~", k: settings.get("hostkeyalias") ?? query.host };
  const keyFiles = settings
    .getAll("identityfile")
    .map((file) => expandSshTokens(expandVariables(file), login, tokens));
  const { jumps, hasProxyCommand } = parseJumpHosts(settings.get("proxyjump"), settings.get("proxycommand"));
  const route = settings.get("proxyjump") ?? settings.get("proxycommand");
  const routeId = route === undefined ? undefined : hash("sha256", `${includes}${route}`);
  return {
    host,
    port,
    user: isUserNamed ? user : undefined,
    keyFiles,
    needsOpenSshLogin: needsOpenSshLogin(settings, keyFiles),
    configText: `${buildHostKeyOnlyConfig(query.host)}${includes}`,
    agent: findAgent(settings),
    jumps: jumps.map((jump) => expandSshTokens(jump, login, {})),
    hasProxyCommand,
    routeId,
    ...lookUpHostKeys(settings, login, { config: includes, routeId }),
  };
}

/** IdentityAgent may name an environment variable, as `$NAME`, which `ssh -G` does not expand. */
function findAgent(settings: SshSettings): string | undefined {
  const agent = settings.get("identityagent");
  if (agent === "SSH_AUTH_SOCK" || agent === "$SSH_AUTH_SOCK") return undefined;
  return agent?.startsWith("$") ? process.env[agent.slice(1)] : agent;
}

interface Login {
  readonly writtenHost: string;
  readonly host: string;
  readonly port: number;
  readonly user: string;
}

function lookUpHostKeys(
  settings: SshSettings,
  login: Login,
  { config, routeId }: { readonly config: string; readonly routeId: string | undefined },
): KnownHost & Pick<SshEntry, "hostKeyAlias" | "revokedKeysFiles" | "probeHostKey"> {
  const alias = settings.get("hostkeyalias");
  const command = settings.get("knownhostscommand");
  const knownHostsFiles = ["userknownhostsfile", "globalknownhostsfile"]
    .flatMap((keyword) => listPaths(settings, keyword))
    .flatMap(locateKnownHostsFile);
  const known = lookUpKnownHost({ ...login, alias }, knownHostsFiles, {
    algorithms: settings.get("hostkeyalgorithms")?.split(","),
    buildCommand:
      command === undefined
        ? undefined
        : (name) => buildKnownHostsCommand(command, login, { H: name, k: alias ?? login.writtenHost }),
  });

  // A KnownHostsCommand may answer only once it is given the key that the host has shown.
  const needsProbe = isKeyAmbiguous(known) || (command !== undefined && known.hostKey === undefined);
  const route = { ...login, host: login.writtenHost, config, routeId, knownHostsFiles };
  let probed: { readonly key: string | undefined } | undefined;
  return {
    ...known,
    hostKeyAlias: alias,
    revokedKeysFiles: listPaths(settings, "revokedhostkeys"),
    probeHostKey: needsProbe ? () => (probed ??= { key: probeHostKey(route, known) }).key : undefined,
  };
}

/** Splits the command into words as `ssh` does, without a shell, and fills them in as for its first call, before a key is shown. */
function buildKnownHostsCommand(
  command: string,
  login: Login,
  names: Readonly<Record<string, string>>,
): string[] {
  const words = command.match(/(?:\\.|"(?:\\.|[^"])*"|'(?:\\.|[^'])*'|\S)+/g) ?? [];
  const unquote = (word: string) =>
    word
      .replace(
        /(\\.)|"((?:\\.|[^"])*)"|'((?:\\.|[^'])*)'/g,
        (_, ...[escaped, double, single]: string[]) => escaped ?? double ?? single ?? "",
      )
      .replace(/\\(["'\\ ])/g, "$1");
  const tokens = { ...names, I: "ORDER", t: "NONE", f: "NONE", K: "NONE" };
  return words.map(unquote).map((word) => expandSshTokens(expandVariables(word), login, tokens));
}

function expandVariables(text: string): string {
  return text.replace(/\$\{(\w+)\}/g, (_, name: string) => process.env[name] ?? "");
}

/** `ssh -G` prints some settings with their tokens, as in `~/.ssh/%h.key`. They are listed under TOKENS in ssh_config(5). */
function expandSshTokens(
  text: string,
  { writtenHost, host, port, user }: Login,
  more: Readonly<Record<string, string>>,
): string {
  const { homedir, uid, username } = userInfo();
  const local = { d: homedir, i: String(uid), l: hostname(), L: hostname().replace(/\..*/, ""), u: username };
  const tokens: Record<string, string> = {
    "%": "%",
    ...local,
    h: host,
    n: writtenHost,
    p: String(port),
    r: user,
    ...more,
  };
  return text.replace(/%(.)/g, (match, token: string) => tokens[token] ?? match);
}

function needsOpenSshLogin(settings: SshSettings, keyFiles: readonly string[]): boolean {
  const hasCertificate =
    settings.get("certificatefile") !== undefined ||
    keyFiles.some((file) => existsSync(resolveLocalPath(`${file}-cert.pub`)));
  const selectsAgentKey =
    settings.get("identitiesonly") === "yes" && keyFiles.some((file) => file.endsWith(".pub"));
  const hasUnknownToken = keyFiles.some((file) => /%[Cj]/.test(file));
  const forbidsAgent = settings.getAll("identityagent").includes("none");
  const choosesSocket = ["bindaddress", "bindinterface"].some((name) => settings.get(name));
  const hasSmartCard = settings.get("pkcs11provider") !== undefined;
  return (
    hasCertificate || selectsAgentKey || hasUnknownToken || forbidsAgent || choosesSocket || hasSmartCard
  );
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

/**
 * `ssh -G` joins a setting's paths with spaces, and does not quote one that has a space. A word is therefore taken for the rest of the
 * path before it, unless it begins like an absolute path, or no file has the joined name.
 */
function listPaths(settings: SshSettings, keyword: string): string[] {
  const text = settings.get(keyword);
  const paths = text?.split(/ (?=[/~])/) ?? [];
  return paths.flatMap((path) => (existsSync(resolveLocalPath(path)) ? [path] : path.split(" ")));
}

/** `ssh` looks in the account's home, but the configuration was read from $HOME, which differs in some CI containers. */
function locateKnownHostsFile(file: string): string[] {
  const inHome = file.replace(`${userInfo().homedir}/.ssh/`, "~/.ssh/");
  return [...new Set([inHome, file].map((path) => resolveLocalPath(path)))];
}
