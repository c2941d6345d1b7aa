/**
 * Reads what OpenSSH on this machine knows about a host: its entry in ~/.ssh/config, and its key in known_hosts. It runs `ssh -G`,
 * which does not connect, so that Include, Match, patterns and jump hosts work exactly as with `ssh`.
 */
import { spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { hostname, tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { reportProgress } from "../engine/activity";
import { MigrationError } from "../engine/errors";
import { resolveLocalPath } from "../host/local-path";
import { buildHostKeyOnlyConfig, isKeyAmbiguous, probeHostKey } from "./host-key-probe";
import { DEFAULT_SSH_PORT, lookUpKnownHost, type KnownHost } from "./known-hosts";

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

export interface SshQuery {
  readonly host: string;
  readonly user?: string;
  readonly port?: number;
  /** Who logs in if neither `user` nor the configuration names anybody. @default "root" */
  readonly defaultUser?: string;
}

/** Asks OpenSSH; undefined when it is not installed. */
export type SshConfigLookup = (query: SshQuery) => SshEntry | undefined;

/** The effective configuration for one host, as `ssh -G` prints it. Keywords are in lower case. */
interface SshSettings {
  readonly getAll: (keyword: string) => string[];
  /** Returns the first value other than `none`. */
  get(keyword: string): string | undefined;
}

interface LoginSettings {
  /** The settings for the login as `user`. */
  readonly settings: SshSettings;
  readonly user: string;
  /** False if `user` is only the default. */
  readonly isUserNamed: boolean;
}

interface Login {
  readonly writtenHost: string;
  readonly host: string;
  readonly port: number;
  readonly user: string;
}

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

/**
 * If no file names a user, `ssh -G` prints the current user, as if a file had named that one. To tell the two cases apart, the
 * lookup appends this made-up user to the configuration. `ssh` uses the first value that it finds, so any real setting wins.
 */
const NO_USER = "nobody-is-named";
/** With CanonicalizeHostname or `Match final`, `ssh` reads its files a second time. `Match canonical` holds only then. */
const IN_SECOND_PASS = "Match canonical\n";
const SECOND_PASS_MARK = "IS_SECOND_PASS";

/**
 * Returns what `ssh HOST` would use if the configuration names a user, and otherwise what `ssh DEFAULT_USER@HOST` would.
 * @param config the text of the ssh_config file to use
 * @returns undefined if `ssh` is not installed
 */
export function readLoginSettings(query: SshQuery, config: string): LoginSettings | undefined {
  const fallback = `  User ${NO_USER}\n`;
  let settings = readSettings(
    query,
    `${config}Host *\n${fallback}${IN_SECOND_PASS}  SendEnv ${SECOND_PASS_MARK}\n`,
  );
  if (!settings) return undefined;
  const hasSecondPass = settings.getAll("sendenv").includes(SECOND_PASS_MARK);
  // The made-up user of the first pass has hidden any user that the second names.
  if (hasSecondPass && settings.get("user") === NO_USER)
    settings = readSettings(query, `${config}${IN_SECOND_PASS}${fallback}`);
  if (!settings) return undefined;
  const namedUser = settings.get("user") ?? NO_USER;
  if (namedUser !== NO_USER) return { settings, user: namedUser, isUserNamed: true };

  // `Match user` has seen the current user, and `%r` in a path has become the made-up one.
  const { defaultUser: user = "root" } = query;
  const pathsWithTokens = ["identityagent", "userknownhostsfile", "revokedhostkeys"].flatMap(settings.getAll);
  const isSameForUser =
    user === userInfo().username && !pathsWithTokens.some((path) => path.includes(NO_USER));
  if (!isSameForUser) settings = readSettings({ ...query, user }, config);
  return settings && { settings, user, isUserNamed: false };
}

function readSettings({ host, user, port }: SshQuery, config: string): SshSettings | undefined {
  // The call is synchronous, and those for a fleet add up to seconds.
  reportProgress(`reading your SSH settings for ${host}`);
  const directory = mkdtempSync(join(tmpdir(), "ssh-config-"));
  try {
    const file = join(directory, "config");
    writeFileSync(file, config);
    const login: string[] = [];
    if (user !== undefined) login.push("-l", user);
    if (port !== undefined) login.push("-p", String(port));
    const { error, status, stdout, stderr } = spawnSync("ssh", ["-G", "-F", file, ...login, "--", host], {
      encoding: "utf8",
    });
    if (error && "code" in error && error.code === "ENOENT") return undefined;
    if (status !== 0)
      throw new MigrationError(
        "ssh-config-invalid",
        `ssh cannot read its own configuration: ${error?.message ?? stderr.trim()}. Correct it. In a project from init, you can also set ssh.configFile: none.`,
      );
    return parseSshSettings(stdout);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

function parseSshSettings(output: string): SshSettings {
  const lines = output.split("\n");
  const getAll = (keyword: string) =>
    lines.filter((line) => line.startsWith(`${keyword} `)).map((line) => line.slice(keyword.length + 1));
  return { getAll, get: (keyword) => getAll(keyword).find((value) => value !== "none") };
}

/** IdentityAgent may name an environment variable, as `$NAME`, which `ssh -G` does not expand. */
function findAgent(settings: SshSettings): string | undefined {
  const agent = settings.get("identityagent");
  if (agent === "SSH_AUTH_SOCK" || agent === "$SSH_AUTH_SOCK") return undefined;
  return agent?.startsWith("$") ? process.env[agent.slice(1)] : agent;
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
