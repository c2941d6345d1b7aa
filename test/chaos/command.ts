/** Runs one command of the operator as a process, until it ends, is killed at a crash point, or takes too long. */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { bundlePrograms } from "../lab/bundle";
import { getCheckoutDir } from "../lab/layout";
import { killProcessSession, readTextOrEmpty } from "../lab/processes";

/** An operator's command: `pulumi up` with `active` set to `target` or `source`, or `pulumi destroy`. */
export type Command = "target" | "source" | "destroy";

export interface CommandResult {
  readonly how: "succeeded" | "killed" | "failed" | "timed out";
  /** How many crash points the command passed. Only known if the command succeeded. */
  readonly crashPoints: number;
  readonly output: string;
}

/** Far longer than a command takes here, even on a busy machine. */
const COMMAND_TIMEOUT_MS = 240_000;

const PAUSE_POLL_MS = 50;

const PROGRAMS = join(getCheckoutDir(), ".lab/chaos-programs");
/** The program that is killed: the product, with a stand-in for Pulumi. */
export const MOVER = join(PROGRAMS, "mover.cjs");

/** Compiles {@link MOVER}. */
export function bundleOperatorProgram(): Promise<void> {
  return bundlePrograms([join(__dirname, "mover.ts")], PROGRAMS, ["ssh2"]);
}

/**
 * @param crashAt number of the crash point at which the command kills itself; 0 for none
 * @param onPause if set, the command only pauses at that point, and continues once this callback has resolved
 */
export function runOperatorCommand(
  command: Command,
  directory: string,
  crashAt: number,
  onPause?: () => Promise<void>,
): Promise<CommandResult> {
  const child = spawn(process.execPath, [MOVER, command, directory], {
    cwd: getCheckoutDir(),
    env: {
      ...process.env,
      PULUMI_ZOOKEEPER_CRASH_AT: String(crashAt),
      PULUMI_ZOOKEEPER_CRASH_SIGNAL: onPause ? "SIGSTOP" : "SIGKILL",
    },
    detached: true,
    stdio: ["ignore", "pipe", "pipe"],
  });
  let output = "";
  let hasTimedOut = false;
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8").on("data", (text: string) => (output += text));
  }
  const timer = setTimeout(() => {
    hasTimedOut = true;
    if (child.pid !== undefined) killProcessSession(child.pid);
  }, COMMAND_TIMEOUT_MS);
  return new Promise((resolve, reject) => {
    const watchForPause = setInterval(() => {
      if (!onPause || !/^State:\s+T/m.test(readTextOrEmpty(`/proc/${child.pid}/status`))) return;
      clearInterval(watchForPause);
      onPause()
        .catch(reject)
        .finally(() => child.kill("SIGCONT"));
    }, PAUSE_POLL_MS);
    child.on("error", reject);
    child.on("close", (code, signal) => {
      clearTimeout(timer);
      clearInterval(watchForPause);
      const how = hasTimedOut
        ? "timed out"
        : signal === "SIGKILL"
          ? "killed"
          : code === 0
            ? "succeeded"
            : "failed";
      resolve({ how, crashPoints: Number(/crash points: (\d+)/.exec(output)?.[1] ?? 0), output });
    });
  });
}
