/**
 * Keeps a detached *child* process beside every move. The child runs `recover` if this process, the *parent*, dies during the
 * write pause. Nothing on the hosts would end that pause: a frozen server thaws by itself when its lease expires, but the
 * cutover then pins it, and a pinned server stays blocked.
 *
 * This file is the parent's side, and `providers/recovery-main.ts` is the child's.
 * 1. The parent *starts* the child with the move's first phase, so that the child has loaded its code in time.
 * 2. Shortly before the pause, the parent *arms* the child, by writing the arguments to its standard input. They contain
 *    secrets, and are never written to a file.
 * 3. An armed child begins to recover when that pipe closes, which happens when the parent exits. So the parent kills the
 *    child once the pause is over.
 *
 * A consumer's pause outlasts the operation that has begun it, and so does the armed child. The parent therefore keeps that
 * child in `ProcessState.waitingRecoveries`, which has at most one for each migration.
 */
import { spawn, type ChildProcess } from "node:child_process";
import type { PhaseEvent } from "../../engine/progress";
import type { MigrationArgs } from "../inputs/args";
import { getMigrationId } from "../inputs/migration-id";
import { getProcessState } from "./process-state";
import type { Caller } from "./progress";
import { serializeArguments } from "./recovery-arguments";
import { registerRecoveryProcess } from "./recovery-pid-file";

/** A move that stops in one of these phases, or before its next clean-up, may leave writes paused. */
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

/**
 * One operation's handle on its child. `runOperation` uses it in this order:
 * 1. {@link inheritPause}, if consumers are already paused.
 * 2. The operation runs, and reports its phases to {@link caller}, which starts and arms the child.
 * 3. After a failure: {@link takeOverInheritedPause}, and {@link replaceEarlierProcess} before the parent tries to recover by itself.
 * 4. {@link handOver}, if the parent has to leave work unfinished.
 * 5. {@link stop}, unless consumers still wait for their repointing.
 */
export class RecoveryProcess {
  /** The operation must report its progress here, because its phases tell when the child is needed. */
  readonly caller: Caller;
  private pause: PauseState = "none";
  /** Absent until the child is started. It may or may not be armed. */
  private child?: ChildProcess;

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
  }

  /** Whether this operation has to end a pause if it fails. */
  get mayHavePaused(): boolean {
    return this.pause === "own";
  }

  /** Whether this operation may have paused writes, or follows an operation of this parent whose child is still armed. */
  get hasSeenPauseInThisCommand(): boolean {
    return this.mayHavePaused || this.findArmedChild() !== undefined;
  }

  /**
   * Call this if an earlier run has left consumers paused. If that run had another parent, its child gives up as soon as this
   * operation journals a plan. So this parent needs an armed child from the start.
   */
  inheritPause(): void {
    if (this.pause === "none") this.pause = "inherited";
    if (!this.findArmedChild()) this.armChild();
  }

  /**
   * Call this if the operation has journaled the plan of a move, and has failed. An inherited pause is then its own, even if
   * the move has not reached its first phase.
   */
  takeOverInheritedPause(): void {
    if (this.pause === "inherited") this.pause = "own";
  }

  /**
   * Ends the child that an earlier command may have left working, which would compete with the parent's own recovery. That
   * child ends when the pid file names another (`recovery-pid-file.ts`). This operation's child is armed first, so that it
   * goes on if the parent is killed.
   */
  async replaceEarlierProcess(): Promise<void> {
    this.armChild();
    if (this.child?.pid !== undefined) await registerRecoveryProcess(this.args, this.child.pid);
  }

  /**
   * Starts a second child, which recovers at once and outlives the parent. The first child is not used, because it may have
   * died, and is left for {@link stop} to kill.
   * @returns a message for the operator
   */
  async handOver(): Promise<string> {
    const { recoveryProgram } = getProcessState();
    if (recoveryProgram === undefined) return describeBackgroundRecovery(undefined);
    const child = startChild(recoveryProgram, this.caller);
    suppressExitWarning(child);
    await new Promise<void>((resolve) => child.stdin?.end(serializeArguments(this.args), resolve));
    child.unref();
    return describeBackgroundRecovery(child.pid);
  }

  /** Kills this operation's child, and also the armed child that an earlier operation of this parent may have left. */
  stop(): void {
    killChild(this.child);
    killChild(this.findArmedChild());
    getProcessState().waitingRecoveries.delete(getMigrationId(this.args));
  }

  /** Starts the child with a move's first phase, and arms it with the first phase in which writes may be paused. */
  private followPhase({ operation, phase }: PhaseEvent): void {
    if (operation.kind !== "move") return;
    this.ensureChildStarted();
    if (this.pause === "own") return;
    if (this.pause === "inherited" || PAUSING_PHASES.includes(phase)) {
      this.pause = "own";
      this.armChild();
    }
  }

  /** @returns undefined outside the provider, where there is no program to start */
  private ensureChildStarted(): ChildProcess | undefined {
    const { recoveryProgram } = getProcessState();
    if (recoveryProgram !== undefined) this.child ??= startChild(recoveryProgram, this.caller);
    return this.child;
  }

  /** Makes this operation's child the migration's armed child, in place of any child of an earlier operation. */
  private armChild(): void {
    const child = this.ensureChildStarted();
    const previouslyArmed = this.findArmedChild();
    if (!child || child === previouslyArmed) return;
    child.stdin?.write(serializeArguments(this.args));
    killChild(previouslyArmed);
    getProcessState().waitingRecoveries.set(getMigrationId(this.args), child);
  }

  private findArmedChild(): ChildProcess | undefined {
    return getProcessState().waitingRecoveries.get(getMigrationId(this.args));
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

/** Starts a child, and warns the operator if it ever exits. */
function startChild(path: string, caller: Caller): ChildProcess {
  const child = spawn(process.execPath, [path], { detached: true, stdio: ["pipe", "ignore", "ignore"] });
  const warn = () =>
    caller.log(
      "warning: the recovery process is not running. If this command dies, run pulumi-zookeeper recover",
    );
  child.on("error", warn).on("exit", warn);
  // Writing to a child that has died fails, which must not crash the parent. `warn` has reported the death.
  child.stdin.on("error", () => undefined);
  return child;
}

function killChild(child: ChildProcess | undefined): void {
  if (!child) return;
  suppressExitWarning(child);
  child.kill("SIGKILL");
}

function suppressExitWarning(child: ChildProcess): void {
  child.removeAllListeners("exit");
}
