/**
 * Makes sure that somebody ends the write pause if this process dies during it. Nothing on the hosts would: a frozen server thaws
 * by itself when its lease expires, but the cutover then pins it, and a pinned server stays blocked.
 *
 * So every move has a detached *child* process beside it (`recovery-child.ts`). The child is *started* early, so that it has loaded
 * its code in time, and is *armed* shortly before the pause. An armed child runs `recover` if this process exits. This file
 * decides when to do which, and tracks whose pause it is:
 *
 * | event                                        | the pause            | the child                          |
 * | -------------------------------------------- | -------------------- | ---------------------------------- |
 * | the operation finds consumers already paused | `none` → `inherited` | armed, unless one is armed already |
 * | a move begins, and nothing is paused         | stays `none`         | started                            |
 * | a move begins during an inherited pause      | `inherited` → `own`  | armed                              |
 * | a phase begins that may pause writes         | `none` → `own`       | armed                              |
 * | the operation fails after planning a move    | `inherited` → `own`  | unchanged                          |
 * | nobody waits any more                        | unchanged            | killed                             |
 */
import type { PhaseEvent } from "../../engine/progress";
import type { MigrationArgs } from "../inputs/args";
import type { Caller } from "./progress";
import { RecoveryChild, startRecoveringChild } from "./recovery-child";
import { registerRecoveryProcess } from "./recovery-pid-file";

/** From the moment when a move enters one of these phases, a failure may leave writes paused. */
const PAUSING_PHASES: readonly PhaseEvent["phase"][] = ["fence", "copy", "cutover", "undo"];

/** How long a child keeps trying. */
export const BACKGROUND_RECOVERY_MINUTES = 60;

/**
 * What an operation has to do with a write pause:
 * - `none`: nothing so far.
 * - `inherited`: an earlier run has left consumers paused, and this operation has not begun a move.
 * - `own`: this operation's move may have paused writes, or has taken over an inherited pause.
 */
type PauseState = "none" | "inherited" | "own";

/** One operation's safeguard. `runOperation` calls the methods in the order in which they appear, as far as they apply. */
export class RecoveryProcess {
  /** The operation must report its progress here, because its phases tell when the child is needed. */
  readonly caller: Caller;
  private readonly child: RecoveryChild;
  private pause: PauseState = "none";

  constructor(
    private readonly args: MigrationArgs,
    caller: Caller,
  ) {
    this.caller = {
      ...caller,
      begin: (event) => {
        this.followPhase(event);
        caller.begin?.(event);
      },
    };
    this.child = new RecoveryChild(args, this.caller);
  }

  /** Whether this operation's move may have paused writes, or has taken over a pause. If so, it must end that pause on failure. */
  get mayHavePaused(): boolean {
    return this.pause === "own";
  }

  /** Whether this operation may have paused writes, or follows an operation of this process whose child is still armed. */
  get hasSeenPauseInThisCommand(): boolean {
    return this.mayHavePaused || this.child.isAnyArmed;
  }

  /**
   * Call this at the start if consumers are already paused. Suppose that an earlier command has paused them and died, so that its
   * child is recovering. That child gives up when it sees a new plan in the journal. So this operation needs an armed child before
   * it plans anything.
   */
  inheritPause(): void {
    if (this.pause === "none") this.pause = "inherited";
    if (!this.child.isAnyArmed) this.child.arm();
  }

  private followPhase({ operation, phase }: PhaseEvent): void {
    if (operation.kind !== "move") return;
    this.child.start();
    if (this.pause === "own") return;
    if (this.pause === "inherited" || PAUSING_PHASES.includes(phase)) {
      this.pause = "own";
      this.child.arm();
    }
  }

  /**
   * Call this if the operation has failed after it wrote a move's plan to the journal. The move may not have reached its first
   * phase, but its plan has already made the earlier command's child give up. So an inherited pause is now this operation's to end.
   */
  takeOverInheritedPause(): void {
    if (this.pause === "inherited") this.pause = "own";
  }

  /**
   * Call this before this process tries to recover by itself. An earlier command's child may still be working, and would compete
   * with it. That child ends when the migration's pid file names another process, so this writes the pid of its own child there.
   */
  async replaceEarlierProcess(): Promise<void> {
    // The child is armed first, so that it goes on if this process is killed.
    this.child.arm();
    const { pid } = this.child;
    if (pid !== undefined) await registerRecoveryProcess(this.args, pid);
  }

  /**
   * Call this if this process has to leave the pause unfinished. A fresh child then recovers at once. The armed child is not used
   * for that, because it may have died, and is left for {@link stop} to kill.
   * @returns a message for the operator
   */
  async handOver(): Promise<string> {
    return describeBackgroundRecovery(await startRecoveringChild(this.args, this.caller));
  }

  /** Call this at the end, unless consumers still wait for their repointing. */
  stop(): void {
    this.child.killAll();
  }
}

/** Says who ends the cutover from now on. @param pid undefined if no process could be started */
export function describeBackgroundRecovery(pid: number | undefined): string {
  if (pid === undefined) return "Once the hosts are back, run pulumi-zookeeper recover.";
  return (
    `A background process on this machine (pid ${pid}) keeps trying for ${BACKGROUND_RECOVERY_MINUTES} minutes, and reports to ` +
    "progress.log. After that, or if this machine stops, run pulumi-zookeeper recover."
  );
}
