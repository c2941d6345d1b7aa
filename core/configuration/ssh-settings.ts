/** Runs `ssh -G`, which prints the settings that `ssh` would use for a host, without connecting to it. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { reportProgress } from "../engine/activity";
import { MigrationError } from "../engine/errors";

export interface SshQuery {
  readonly host: string;
  readonly user?: string;
  readonly port?: number;
  /** Who logs in if neither `user` nor the configuration names anybody. @default "root" */
  readonly defaultUser?: string;
}

/** The effective configuration for one host, as `ssh -G` prints it. Keywords are in lower case. */
export interface SshSettings {
  readonly getAll: (keyword: string) => string[];
  /** Returns the first value other than `none`. */
  get(keyword: string): string | undefined;
}

export interface LoginSettings {
  /** The settings for the login as `user`. */
  readonly settings: SshSettings;
  readonly user: string;
  /** False if `user` is only the default. */
  readonly isUserNamed: boolean;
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
  reportProgress(`the SSH settings of ${host}`);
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
