/** Runs `ssh -G`, which prints the settings that `ssh` would use for a host, without connecting to it. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { reportProgress } from "../engine/activity";
import { MigrationError } from "../engine/errors";

export interface SshQuery {
  readonly host: string;
  readonly user?: string;
  readonly port?: number;
}

/** The effective configuration for one host, as `ssh -G` prints it. Keywords are in lower case. */
export interface SshSettings {
  getAll(keyword: string): string[];
  /** Returns the first value other than `none`. */
  get(keyword: string): string | undefined;
}

/**
 * @param config the text of the ssh_config file to use
 * @returns undefined if `ssh` is not installed
 */
export function readSshSettings({ host, user, port }: SshQuery, config: string): SshSettings | undefined {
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
