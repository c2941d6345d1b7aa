/**
 * The host lock, which lets only one run at a time change something on a host.
 *
 * The lock of the migration is not enough. When a run is killed, its lock is released at once, but sshd does not stop
 * its commands. So every command that changes something holds a shared lock on a file while it runs. A new run waits
 * until all of them have ended, and then writes its name into the file. From then on, commands of other runs refuse to
 * start, even if they arrive late.
 *
 * We read files only after the run has taken the host lock. Otherwise a late command could change them after we read
 * them. Commands that only read do not hold the lock. If they did, a read that hangs on a dead connection would make
 * the next run wait for no reason.
 */
import { MigrationError } from "../../engine/errors";
import type { TurnOptions } from "../contract";
import { defineScript, toArgv } from "../script";
import type { Starter, Turn } from "./program";
import { run } from "./run";

/** Long enough to stop a server. */
const PATIENCE_SECONDS = 120;
/** Most commands of a run that was just killed end within this time. */
const AT_ONCE_SECONDS = 2;

const takeTurn = defineScript<{ file: string; owner: string; timeoutSeconds: number }>(
  __dirname,
  "scripts/take-turn.sh",
);

function stillRunning(host: string, what: string, seconds: number): MigrationError {
  return new MigrationError(
    "earlier-command-running",
    `${host}: a command of an earlier run is still running after ${seconds} s: ${what}. ` +
      "This run has done nothing on that host. Wait for the command to end, or stop it there (kill PID). " +
      "Then run the same command again.",
  );
}

export class HostTurn implements Turn {
  private taking: Promise<void> | undefined;

  /** @param host must not itself be under a host lock */
  constructor(
    private readonly host: Starter,
    private readonly options: TurnOptions,
  ) {}

  acquire(): Promise<void> {
    this.taking ??= this.take().catch((error: unknown) => {
      this.taking = undefined;
      throw error;
    });
    return this.taking;
  }

  get args(): [file: string, owner: string] {
    return [this.options.file, this.options.owner];
  }

  private async take(): Promise<void> {
    const { name } = this.host.connection;
    const { say, lockTimeoutSeconds = PATIENCE_SECONDS } = this.options;
    const first = await this.tryTake(Math.min(AT_ONCE_SECONDS, lockTimeoutSeconds));
    if (first === undefined) return;
    say?.(`${name}  waiting for a command of an earlier run that is still running: ${first}`);
    const second = await this.tryTake(lockTimeoutSeconds);
    if (second !== undefined) throw stillRunning(name, second, lockTimeoutSeconds);
  }

  /** @returns the commands that still run; undefined once the lock is acquired */
  private async tryTake(seconds: number): Promise<string | undefined> {
    const { file, owner } = this.options;
    const argv = toArgv(takeTurn.render({ file, owner, timeoutSeconds: seconds }));
    const { code, stdout } = await run(this.host, argv, {
      timeoutMs: (seconds + 30) * 1000,
      accept: [0, 75],
    });
    return code === 0 ? undefined : stdout.trim().split("\n").join("; ") || "a command";
  }
}
