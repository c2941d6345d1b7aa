/**
 * Looks up a host's key in the operator's known_hosts files, for `openssh.ts`. It runs `ssh-keygen -F`, so that patterns and
 * hashed names work exactly as with `ssh`.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { resolveLocalPath } from "../host/local-path";

export const DEFAULT_SSH_PORT = 22;

export interface KnownHost {
  /** Such as `ssh-ed25519 AAAA…` */
  readonly hostKey?: string;
  /** Whether known_hosts trusts a certificate authority for the host. */
  readonly hasHostAuthority?: boolean;
  /** The keys that known_hosts marks as `@revoked` for this host. */
  readonly revokedKeys?: readonly string[];
}

interface HostIdentity {
  readonly host: string;
  readonly port: number;
  /** The setting HostKeyAlias. */
  readonly alias?: string;
}

interface KnownHostLine {
  /** `@revoked` or `@cert-authority` */
  readonly mark?: string;
  readonly key: string;
}

/**
 * The order in which to choose among a host's known keys. One key is enough, because we then ask the host for that
 * type.
 */
const PREFERRED_KEY_TYPES = ["ssh-ed25519 ", "ecdsa-", "ssh-rsa "];

/**
 * Captures the mark and the key of `[@revoked] zk1 ssh-ed25519 AAAA…`, and does not match a comment. `ssh-keygen -F` prints a line
 * as it is written, with any blanks.
 */
const LINE_PATTERN = /^\s*(?:(@\S+)\s+)?[^#\s]\S*\s+(\S+)\s+(\S+)/;

/** @param files the known_hosts files as `ssh -G` prints them. They need not exist */
export function lookUpKnownHost(identity: HostIdentity, files: readonly string[]): KnownHost {
  const existingFiles = files.flatMap(locateKnownHostsFile).filter((file) => existsSync(file));
  const linesByName = listLookupNames(identity).map((name) =>
    existingFiles.flatMap((file) => findLines(name, file)),
  );
  const allLines = linesByName.flat();
  const revokedKeys = new Set(allLines.filter(({ mark }) => mark === "@revoked").map(({ key }) => key));
  const knownHost = {
    hostKey: linesByName.map((lines) => chooseKey(lines, revokedKeys)).find((key) => key !== undefined),
    hasHostAuthority: allLines.some(({ mark }) => mark === "@cert-authority"),
  };
  return revokedKeys.size > 0 ? { ...knownHost, revokedKeys: [...revokedKeys] } : knownHost;
}

/**
 * Whether the file of the setting RevokedHostKeys, a list of keys or a binary KRL, revokes the key. As with `ssh`, a file that cannot be
 * read revokes every key.
 */
export function isRevokedByFile(key: string, file: string): boolean {
  const path = resolveLocalPath(file);
  let content: string;
  try {
    content = readFileSync(path, "latin1");
  } catch {
    return true;
  }
  if (content.startsWith("SSHKRL")) return isRevokedByKrl(key, path);
  const getBlob = (line: string) => line.trim().split(/\s+/)[1];
  return content.split("\n").some((line) => !line.trim().startsWith("#") && getBlob(line) === getBlob(key));
}

/** `ssh-keygen -Q` reads the key only from a file. */
function isRevokedByKrl(key: string, krl: string): boolean {
  const directory = mkdtempSync(join(tmpdir(), "pulumi-zookeeper-key-"));
  try {
    const keyFile = join(directory, "host.pub");
    writeFileSync(keyFile, `${key}\n`);
    return spawnSync("ssh-keygen", ["-Q", "-f", krl, keyFile]).status !== 0;
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** Lists the names under which the host may be recorded, the most specific first. */
function listLookupNames({ host, port, alias }: HostIdentity): string[] {
  const names: string[] = [];
  if (alias !== undefined) names.push(alias);
  if (port !== DEFAULT_SSH_PORT) names.push(`[${host}]:${port}`);
  // As in ssh: a key that is known without a port is valid for every port.
  names.push(host);
  return names;
}

function chooseKey(lines: readonly KnownHostLine[], revokedKeys: ReadonlySet<string>): string | undefined {
  const usableKeys = lines
    .filter(({ mark, key }) => mark === undefined && !revokedKeys.has(key))
    .map(({ key }) => key);
  for (const type of PREFERRED_KEY_TYPES) {
    const key = usableKeys.find((candidate) => candidate.startsWith(type));
    if (key !== undefined) return key;
  }
  return undefined;
}

/** `ssh` looks in the account's home, but the configuration was read from $HOME, which differs in some CI containers. */
function locateKnownHostsFile(file: string): string[] {
  const inHome = file.replace(`${userInfo().homedir}/.ssh/`, "~/.ssh/");
  return [...new Set([inHome, file].map((path) => resolveLocalPath(path)))];
}

function findLines(name: string, file: string): KnownHostLine[] {
  const { stdout } = spawnSync("ssh-keygen", ["-F", name, "-f", file], { encoding: "utf8" });
  const lines: KnownHostLine[] = [];
  for (const line of (stdout ?? "").split("\n")) {
    const [, mark, type, blob] = LINE_PATTERN.exec(line) ?? [];
    if (blob !== undefined) lines.push({ mark, key: `${type} ${blob}` });
  }
  return lines;
}
