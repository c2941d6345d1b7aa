/** Runs `pulumi-zookeeper standby` for the lab's stack in a child process, and collects its output. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import type { PulumiStack } from "./pulumi";
import { STACK_NAME } from "./stack-config";
import { pollUntil } from "./wait";

export class StandbyProcess {
  /** Standard output and standard error so far. */
  output = "";
  /** Resolves with the exit code, or with null after a kill. */
  readonly done: Promise<unknown>;
  private readonly child: ChildProcess;
  hasEnded = false;

  constructor(
    { env, cliPath, project }: PulumiStack,
    args: readonly string[] = [],
    extraEnv: Readonly<Record<string, string>> = {},
  ) {
    this.child = spawn(process.execPath, [cliPath, "standby", "--stack", STACK_NAME, ...args], {
      cwd: project,
      env: { ...process.env, ...env, ...extraEnv },
    });
    for (const stream of [this.child.stdout, this.child.stderr])
      stream?.setEncoding("utf8").on("data", (text: string) => (this.output += text));
    this.done = once(this.child, "close").then(([code]: unknown[]) => {
      this.hasEnded = true;
      return code;
    });
  }

  /**
   * Waits until the process has reported `times` times that it is ready.
   * @throws Error if it ends first
   */
  async waitUntilReady({ times = 1, timeoutMs = 600_000 } = {}): Promise<void> {
    const isReady = () => (this.output.match(/ ready: /g) ?? []).length >= times;
    const observe = async () => (isReady() || this.hasEnded ? undefined : `it has printed:\n${this.output}`);
    await pollUntil("standby is ready", observe, timeoutMs);
    if (!isReady()) throw new Error(`standby has ended:\n${this.output}`);
  }

  async kill(): Promise<void> {
    this.child.kill("SIGKILL");
    await this.done;
  }
}
