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
import type { HostLockOptions } from "../contract";
import { defineScript, toArgv } from "../script";
import type { ExecContext, HostLock } from "./program";
import { runProgram } from "./run";

/** How long to wait for an earlier run's commands. The slowest of them stops a server. */
const LOCK_TIMEOUT_SECONDS = 120;
/** How long to wait silently before reporting the wait. Most commands of a killed run end within this time. */
const QUICK_LOCK_TIMEOUT_SECONDS = 2;

const acquireHostLockScript = defineScript<{ file: string; owner: string; timeoutSeconds: number }>(
  __dirname,
  "scripts/take-turn.sh",
);

function createStillRunningError(host: string, commands: string, seconds: number): MigrationError {
  return new MigrationError(
    "earlier-command-running",
    `${host}: a command of an earlier run is still running after ${seconds} s: ${commands}. ` +
      "This run has done nothing on that host. Wait for the command to end, or stop it there (kill PID). " +
      "Then run the same command again.",
  );
}

export class SshHostLock implements HostLock {
  private acquiring: Promise<void> | undefined;

  /** @param host must not itself be under a host lock */
  constructor(
    private readonly host: ExecContext,
    private readonly options: HostLockOptions,
  ) {}

  acquire(): Promise<void> {
    this.acquiring ??= this.waitForLock().catch((error: unknown) => {
      this.acquiring = undefined;
      throw error;
    });
    return this.acquiring;
  }

  get args(): [file: string, owner: string] {
    return [this.options.file, this.options.owner];
  }

  private async waitForLock(): Promise<void> {
    const { name } = this.host.connection;
    const { log, lockTimeoutSeconds = LOCK_TIMEOUT_SECONDS } = this.options;
    const first = await this.tryLock(Math.min(QUICK_LOCK_TIMEOUT_SECONDS, lockTimeoutSeconds));
    if (first === undefined) return;
    log?.(`${name}  waiting for a command of an earlier run that is still running: ${first}`);
    const second = await this.tryLock(lockTimeoutSeconds);
    if (second !== undefined) throw createStillRunningError(name, second, lockTimeoutSeconds);
  }

  /** @returns the commands that still run; undefined once the lock is acquired */
  private async tryLock(seconds: number): Promise<string | undefined> {
    const { file, owner } = this.options;
    const argv = toArgv(acquireHostLockScript.render({ file, owner, timeoutSeconds: seconds }));
    const { code, stdout } = await runProgram(this.host, argv, {
      timeoutMs: (seconds + 30) * 1000,
      accept: [0, 75],
    });
    return code === 0 ? undefined : stdout.trim().split("\n").join("; ") || "a command";
  }
}
