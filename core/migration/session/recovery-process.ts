/**
 * Makes sure that somebody ends the write pause if this process dies during it. Nothing on the hosts would: a frozen server thaws
 * by itself when its lease expires, but the cutover then pins it, and a pinned server stays blocked.
 *
 * So every move has a detached *child* process beside it (`recovery-child.ts`). The child is *started* early, so that it has loaded
 * its code in time, and is *armed* shortly before the pause. An armed child runs `recover` if this process exits.
 *
 * This process serves one *command*, such as `pulumi up`. A command has several *operations*: a move, and then a repointing for each
 * consumer. Each operation has its own `RecoveryProcess`, and may meet a child from earlier:
 * - The child of an earlier operation of this command stays armed while consumers are paused. Arming a new child kills it.
 * - The child of an earlier command that has died may be recovering right now, and is no child of this process. It ends by itself
 *   when it sees a new plan in the journal, or when the migration's pid file names a successor.
 *
 * The class tracks whose pause it is ({@link PauseState}), and what that means for the child:
 *
 * | event                                        | method                      | the pause            | the child            |
 * | -------------------------------------------- | --------------------------- | -------------------- | -------------------- |
 * | the operation finds consumers already paused | `inheritPause`              | `none` → `inherited` | armed, if none is    |
 * | a move begins, and nothing is paused         | `followPhase`               | stays `none`         | started              |
 * | a move begins during an inherited pause      | `followPhase`               | `inherited` → `own`  | armed                |
 * | a phase begins that may pause writes         | `followPhase`               | `none` → `own`       | armed                |
 * | the operation fails after planning a move    | `takeOverInheritedPause`    | `inherited` → `own`  |                      |
 * | this process begins to recover by itself     | `evictEarlierCommandsChild` |                      | armed and registered |
 * | this process has to leave work unfinished    | `handOver`                  |                      | a fresh one recovers |
 * | nobody waits any more                        | `stop`                      |                      | killed               |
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
 * - `inherited`: an earlier operation or command has left consumers paused, and this operation has not begun a move.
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
  get ownsPause(): boolean {
    return this.pause === "own";
  }

  /** Whether this operation owns a pause, or follows an operation of this command whose child is still armed. */
  get hasSeenPauseInThisCommand(): boolean {
    return this.ownsPause || this.child.isAnyArmed;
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
   * with it. A recovery need not write a new plan, so this ends that child by registering this operation's child in the pid file.
   */
  async evictEarlierCommandsChild(): Promise<void> {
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
    "progress.log. It stops sooner at a failure that needs you, such as a program that does not start. " +
    "Once it has given up, or if this machine stops, run pulumi-zookeeper recover, and then pulumi up."
  );
}
