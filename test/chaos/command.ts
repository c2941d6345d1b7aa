/** Runs one command of the operator as a process, until it ends, is killed at a crash point, or takes too long. */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { bundle } from "../lab/bundle";
import { checkout } from "../lab/layout";
import { endSession, readText } from "../lab/processes";

/** `target` and `source` are `up` with that side active. */
export type Command = "target" | "source" | "destroy";

export interface Ended {
  readonly how: "succeeded" | "killed" | "failed" | "timed out";
  /** How many crash points it passed. Only known if the command succeeded. */
  readonly crashPoints: number;
  readonly output: string;
}

/** Far longer than a command takes here, even on a busy machine. */
const GIVEN_UP_AFTER_MS = 240_000;

const PAUSE_POLL_MS = 50;

const PROGRAMS = join(checkout(), ".lab/chaos-programs");
/** The program that is killed: the product, with a stand-in for Pulumi. */
export const MOVER = join(PROGRAMS, "mover.cjs");

/** Compiles {@link MOVER}. */
export function bundleMover(): Promise<void> {
  return bundle([join(__dirname, "mover.ts")], PROGRAMS, ["ssh2"]);
}

/**
 * @param crashAt number of the crash point at which it kills itself; 0 for none
 * @param insteadOfKill if set, the command only pauses at that point, and continues once this callback has resolved
 */
export function carryOut(
  command: Command,
  folder: string,
  crashAt: number,
  insteadOfKill?: () => Promise<void>,
): Promise<Ended> {
  const child = spawn(process.execPath, [MOVER, command, folder], {
    cwd: checkout(),
    env: {
      ...process.env,
      PULUMI_ZOOKEEPER_CRASH_AT: String(crashAt),
      PULUMI_ZOOKEEPER_CRASH_SIGNAL: insteadOfKill ? "SIGSTOP" : "SIGKILL",
    },
    detached: true,
    stdio: ["ignore", "pipe", "pipe"],
  });
  let output = "";
  let givenUp = false;
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8").on("data", (text: string) => (output += text));
  }
  const timer = setTimeout(() => {
    givenUp = true;
    if (child.pid !== undefined) endSession(child.pid);
  }, GIVEN_UP_AFTER_MS);
  return new Promise((resolve, reject) => {
    const watchForPause = setInterval(() => {
      if (!insteadOfKill || !/^State:\s+T/m.test(readText(`/proc/${child.pid}/status`))) return;
      clearInterval(watchForPause);
      insteadOfKill()
        .catch(reject)
        .finally(() => child.kill("SIGCONT"));
    }, PAUSE_POLL_MS);
    child.on("error", reject);
    child.on("close", (code, signal) => {
      clearTimeout(timer);
      clearInterval(watchForPause);
      const how = givenUp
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
