/**
 * Keeps a detached child process beside every move. The child runs `recover` if this process dies during the write
 * pause, or has to exit before the pause is over. Nothing on the hosts would end that pause: a frozen server thaws by
 * itself when its lease expires, but the cutover then pins it, and a pinned server stays blocked.
 *
 * The child goes through three states:
 * 1. Started: this happens with the move's first phase, so that the child has loaded its code in time.
 * 2. Waiting: shortly before the pause, it gets the arguments on its standard input. They contain secrets, and are
 *    never written to a file.
 * 3. At work: it begins to recover when that pipe closes, which happens when this process exits.
 *
 * Only one child should be at work for a migration: the latest, because it has the latest arguments and all of its time
 * left. Each child writes its pid to a file beside the reports, and ends when it finds another pid there. The
 * migration's lock could not serve this purpose, because a recovery holds it only during an attempt, and not at all
 * while the hosts are unreachable.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { isMap } from "../../arguments/schema-lookup";
import type { PhaseEvent } from "../../engine/progress";
import { resolveLocalPath } from "../../host/local-path";
import type { MigrationArgs } from "../inputs/args";
import { getMigrationId } from "../inputs/migration-id";
import { getProcessState } from "./process-state";
import type { Caller } from "./progress";

/** Marks the result of a function in the serialized arguments. No schema accepts such a key in a connection. */
const FUNCTION_KEY = "()";

/** A move that stops in one of these phases, or before its next clean-up, may leave writes paused. */
const PAUSING_PHASES: readonly PhaseEvent["phase"][] = ["fence", "copy", "cutover", "undo"];

/** How long the detached process keeps trying. */
export const BACKGROUND_RECOVERY_MINUTES = 60;

/**
 * How often a child looks for a successor. It must end well within the three seconds that the successor waits for the
 * lock.
 */
const PID_FILE_POLL_MS = 500;

/** One operation's handle on its child process. */
export class RecoveryProcess {
  /** The operation must report its progress here, because its phases tell when the process is needed. */
  readonly caller: Caller;
  /** Whether the operation has reached a phase of a move in which writes may be paused. */
  mayHavePaused = false;
  /** Whether consumers were already paused when the operation began. */
  private hasInheritedPause = false;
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

  /**
   * Call this if the operation finds consumers that an earlier run has left paused. The earlier run's child gives up as
   * soon as this operation journals a plan, so a child of this process must be waiting from the start.
   */
  inheritPause(): void {
    this.hasInheritedPause = true;
    if (!getProcessState().waitingRecoveries.has(getMigrationId(this.args))) this.sendArguments();
  }

  /** Once a move is planned, an inherited pause is this operation's to end, even if it fails before its first phase. */
  noteMovePlanned(): void {
    if (this.hasInheritedPause) this.mayHavePaused = true;
  }

  /**
   * Ends the background process of an earlier command, which would compete with this operation's own recovery. This
   * operation's process is prepared first, and goes on if the operation is killed.
   */
  async replaceEarlierProcess(): Promise<void> {
    this.sendArguments();
    if (this.child?.pid !== undefined) await registerRecoveryProcess(this.args, this.child.pid);
  }

  /**
   * Kills this operation's child, because no recovery is needed any more. Also kills the child of an earlier move in
   * this process, which was kept waiting until the consumers were repointed.
   */
  stop(): void {
    killProcess(this.child);
    this.replaceWaitingProcess(undefined);
  }

  /**
   * Starts a process that recovers at once, and outlives this one.
   * @returns the text of {@link describeBackgroundRecovery}
   */
  async handOver(): Promise<string> {
    const { recoveryProgram } = getProcessState();
    if (recoveryProgram === undefined) return describeBackgroundRecovery(undefined);
    // A new child is started, because the waiting one may have died. Its exit is expected, and so gets no warning.
    const child = startProcess(recoveryProgram, this.caller).removeAllListeners("exit");
    await new Promise<void>((resolve) => child.stdin?.end(serializeArguments(this.args), resolve));
    child.unref();
    return describeBackgroundRecovery(child.pid);
  }

  /**
   * Starts the child with a move's first phase, and sends it the arguments with the first phase that may pause writes.
   */
  private followPhase({ operation, phase }: PhaseEvent): void {
    if (operation.kind !== "move") return;
    this.ensureProcess();
    if (this.mayHavePaused) return;
    if (!this.hasInheritedPause && !PAUSING_PHASES.includes(phase)) return;
    this.mayHavePaused = true;
    this.sendArguments();
  }

  private ensureProcess(): ChildProcess | undefined {
    const { recoveryProgram } = getProcessState();
    if (recoveryProgram !== undefined) this.child ??= startProcess(recoveryProgram, this.caller);
    return this.child;
  }

  /** From now on, the process recovers when this one exits. */
  private sendArguments(): void {
    const child = this.ensureProcess();
    if (!child || child === getProcessState().waitingRecoveries.get(getMigrationId(this.args))) return;
    child.stdin?.write(serializeArguments(this.args));
    this.replaceWaitingProcess(child);
  }

  private replaceWaitingProcess(child: ChildProcess | undefined): void {
    const { waitingRecoveries } = getProcessState();
    const migration = getMigrationId(this.args);
    killProcess(waitingRecoveries.get(migration));
    if (child) waitingRecoveries.set(migration, child);
    else waitingRecoveries.delete(migration);
  }
}

/**
 * Names the migration's one background process, which makes any other end.
 * @returns false if the file cannot be written. That must not stop a recovery, which is safe beside another.
 */
export async function registerRecoveryProcess(args: MigrationArgs, pid: number): Promise<boolean> {
  const path = getPidFilePath(args);
  try {
    await mkdir(dirname(path), { recursive: true });
    await writeFile(path, String(pid), { mode: 0o600 });
    return true;
  } catch {
    return false;
  }
}

/** Registers this process, and resolves with the pid of its successor, if one ever registers. */
export async function awaitSuccessor(args: MigrationArgs): Promise<number> {
  // If the file cannot be written, it may still name a predecessor, so this never resolves.
  if (!(await registerRecoveryProcess(args, process.pid))) return new Promise(() => undefined);
  for (;;) {
    await sleep(PID_FILE_POLL_MS);
    const pid = await readRegisteredPid(args);
    if (pid !== undefined && pid !== process.pid) return pid;
  }
}

/** @returns undefined if the file is missing, unreadable, or being written */
async function readRegisteredPid(args: MigrationArgs): Promise<number | undefined> {
  const content = await readFile(getPidFilePath(args), "utf8").catch(() => "");
  return /^\d+$/.test(content) ? Number(content) : undefined;
}

export function getPidFilePath(args: MigrationArgs): string {
  return join(resolveLocalPath(args.reports), `.recovery-${getMigrationId(args)}.pid`);
}

/** Says who ends the cutover from now on. @param pid undefined if no process could be started */
export function describeBackgroundRecovery(pid: number | undefined): string {
  if (pid === undefined) return "Once the hosts are back, run pulumi-zookeeper recover.";
  return (
    `A background process on this machine (pid ${pid}) keeps trying for ${BACKGROUND_RECOVERY_MINUTES} minutes, and reports to ` +
    "progress.log. After that, or if this machine stops, run pulumi-zookeeper recover."
  );
}

/** Kills the child without the warning that {@link startProcess} logs when a child exits. */
function killProcess(child: ChildProcess | undefined): void {
  child?.removeAllListeners("exit").kill("SIGKILL");
}

/**
 * Serializes the arguments for the pipe. A connection wraps the settings that only this operator may choose in functions, so that
 * stored JSON cannot supply them. The pipe is trusted, so each function's result is sent, and {@link parseArguments} wraps it again.
 */
export function serializeArguments(args: MigrationArgs): string {
  return JSON.stringify(args, (_key, value: unknown) =>
    typeof value === "function" ? { [FUNCTION_KEY]: (value as () => unknown)() } : value,
  );
}

export function parseArguments(text: string): MigrationArgs {
  return JSON.parse(text, (_key, value: unknown) =>
    isMap(value) && FUNCTION_KEY in value ? () => value[FUNCTION_KEY] : value,
  ) as MigrationArgs;
}

function startProcess(path: string, caller: Caller): ChildProcess {
  const child = spawn(process.execPath, [path], { detached: true, stdio: ["pipe", "ignore", "ignore"] });
  const warn = () =>
    caller.log(
      "warning: the recovery process is not running. If this command dies, run pulumi-zookeeper recover",
    );
  child.on("error", warn).on("exit", warn);
  // Writing to a child that has died fails, which must not crash this process. `warn` has reported the death.
  child.stdin.on("error", () => undefined);
  return child;
}
