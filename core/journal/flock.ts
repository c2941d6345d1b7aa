/**
 * One host's part of the migration's lock (`lock.ts`): an flock, held by a process that we start there over SSH.
 *
 * When the operator's process dies, the connection closes, the process on the host ends, and the kernel releases the flock. So
 * nobody has to detect a dead owner. If the network is cut instead, the process on the host ends after half a minute of silence.
 */
import { CommandFailed } from "../engine/errors";
import type { HeldProcess, Host } from "../host/contract";
import { defineScript } from "../host/script";
import { LockHeld } from "./lock-errors";
import type { LockRank } from "./lock-rank";
import { STATE_DIRECTORY } from "./state-directory";

export const holdLockScript = defineScript(__dirname, "scripts/hold-lock.sh");

/** The first line of that script if it has the lock, with the host's fencing token. */
const LOCKED_LINE = /^locked (\d{1,15})$/;

/** The exit code with which hold-lock.sh gives its lock to a run of a higher rank. */
const YIELDED_EXIT_CODE = 75;

export class Flock {
  /** @throws LockHeld if another run has the flock, and does not yield it */
  static async take(host: Host, owner: string, rank: LockRank): Promise<Flock> {
    const input = [STATE_DIRECTORY, owner, rank];
    const holder = await host.spawn(holdLockScript, {}, `${input.join("\n")}\n`);
    const locked = LOCKED_LINE.exec(holder.firstLine);
    if (locked) return new Flock(holder, Number(locked[1]));
    await holder.release();
    throw new LockHeld(host.name, holder.firstLine.replace(/^held by /, ""));
  }

  /** @param previousToken the fencing token that the host had when the flock was taken */
  private constructor(
    private readonly holder: HeldProcess,
    readonly previousToken: number,
  ) {}

  isHeld(): boolean {
    return this.holder.lost?.aborted !== true;
  }

  /** Whether the host has given the flock to a run of a higher rank. */
  wasYielded(): boolean {
    const reason: unknown = this.holder.lost?.reason;
    return reason instanceof CommandFailed && reason.exitCode === YIELDED_EXIT_CODE;
  }

  /** Calls the listener if the flock ends without {@link release}. */
  onLost(listener: () => void): void {
    this.holder.lost?.addEventListener("abort", listener, { once: true });
  }

  release(): Promise<void> {
    return this.holder.release();
  }
}
