/** One operator's shell. It keeps its directory, variables and umask between commands, as a terminal does. */
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { writeFileSync } from "node:fs";
import { basename } from "node:path";
import { createInterface, type Interface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { quote } from "../../../core/engine/commands";
import { killProcessSession } from "../../lab/processes";
import type { PulumiResult } from "../../lab/pulumi";
import { runOrThrow } from "../../lab/shell";

const EXIT_MARKER = "operator-shell-exit-code=";

export interface ShellOptions {
  /** The id of the user and of the group. */
  readonly id: number;
  /** An existing directory, in which the shell starts. */
  readonly home: string;
  /** The whole environment except HOME: nothing is inherited. */
  readonly env: Readonly<Record<string, string | undefined>>;
}

export class OperatorShell {
  private readonly bash: ChildProcessByStdio<Writable, Readable, null>;
  private readonly output: Interface;
  private readonly lines: AsyncIterator<string, undefined>;

  /** Pulumi and ssh take the home from /etc/passwd, so the shell gets its own copy of that file in a mount namespace. */
  constructor({ id, home, env }: ShellOptions) {
    const passwd = `${home}.passwd`;
    writeFileSync(passwd, `${basename(home)}:x:${id}:${id}::${home}:/bin/bash\n`);
    const logIn = `mount --bind "$0" /etc/passwd && exec setpriv --reuid ${id} --regid ${id} --clear-groups bash --norc`;
    this.bash = spawn("unshare", ["--mount", "sh", "-c", logIn, passwd], {
      cwd: home,
      env: { ...env, HOME: home },
      detached: true,
      stdio: ["pipe", "pipe", "inherit"],
    });
    this.output = createInterface({ input: this.bash.stdout });
    this.lines = this.output[Symbol.asyncIterator]();
  }

  /** @param typed the line that the operator types if the command reads one */
  async run(command: string, typed = ""): Promise<PulumiResult> {
    this.bash.stdin.write(
      `eval ${quote(command)} <<<${quote(typed)} 2>&1; printf '\\n${EXIT_MARKER}%d\\n' $?\n`,
    );
    const printed: string[] = [];
    for (;;) {
      const { value: line } = await this.lines.next();
      if (line === undefined) throw new Error(`the shell exited during ${command}:\n${printed.join("\n")}`);
      if (line.startsWith(EXIT_MARKER))
        return { code: Number(line.slice(EXIT_MARKER.length)), output: printed.join("\n") };
      printed.push(line);
    }
  }

  /**
   * @returns stdout and stderr, interleaved
   * @throws if the command fails
   */
  async runOrThrow(command: string, typed = ""): Promise<string> {
    const { code, output } = await this.run(command, typed);
    if (code !== 0) throw new Error(`${command} ended with ${code}:\n${output}`);
    return output;
  }

  /** Resolves when a running command next prints a line that matches. */
  waitForLine(pattern: RegExp): Promise<void> {
    return new Promise((resolve) => {
      this.output.on("line", (line) => {
        if (pattern.test(line)) resolve();
      });
    });
  }

  close(): void {
    if (this.bash.pid !== undefined) killProcessSession(this.bash.pid);
  }
}

/** Lets npm keep this machine's cache, registry and certificates in a shell with another home. */
export async function readNpmEnvironment(): Promise<Record<string, string | undefined>> {
  const readSetting = async (name: string) => (await runOrThrow(["npm", "config", "get", name])).trim();
  const network = Object.entries(process.env).filter(([name]) => /_proxy$|^NODE_EXTRA_CA_CERTS$/i.test(name));
  return {
    ...Object.fromEntries(network),
    npm_config_cache: await readSetting("cache"),
    npm_config_userconfig: await readSetting("userconfig"),
    npm_config_registry: await readSetting("registry"),
    npm_config_prefer_offline: "true",
    npm_config_audit: "false",
  };
}
