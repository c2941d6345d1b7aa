/**
 * Starts, arms and kills the detached *child* process that runs `recover` if this process, the *parent*, dies. `recovery-process.ts`
 * decides when each is due, and `providers/recovery-main.ts` is the child's program.
 *
 * 1. A *started* child loads its code, and waits. It does nothing if the parent exits.
 * 2. The parent *arms* the child by writing the migration's arguments to its standard input. They contain secrets, and are never
 *    written to a file.
 * 3. An armed child begins to recover when that pipe closes, which happens when the parent exits.
 *
 * A consumer's pause outlasts the operation that has begun it, and so does the armed child. The parent therefore keeps that
 * child in `ProcessState.armedRecoveries`, which has at most one for each migration.
 */
import { spawn, type ChildProcess } from "node:child_process";
import type { MigrationArgs } from "../inputs/args";
import { getMigrationId } from "../inputs/migration-id";
import { getProcessState } from "./process-state";
import type { Caller } from "./progress";
import { serializeArguments } from "./recovery-arguments";

/** One operation's child. Only the provider has a program to start, so elsewhere no process is ever started. */
export class RecoveryChild {
  private child?: ChildProcess;

  constructor(
    private readonly args: MigrationArgs,
    private readonly caller: Caller,
  ) {}

  /** Undefined until the child is started. */
  get pid(): number | undefined {
    return this.child?.pid;
  }

  /** Whether the migration has an armed child, be it this operation's or that of an earlier operation of this parent. */
  get isAnyArmed(): boolean {
    return this.findArmedChild() !== undefined;
  }

  /** Does nothing if the child is started already. */
  start(): void {
    const { recoveryProgram } = getProcessState();
    if (recoveryProgram !== undefined) this.child ??= spawnChild(recoveryProgram, this.caller);
  }

  /** Makes this operation's child the migration's armed child, in place of any child of an earlier operation. */
  arm(): void {
    this.start();
    const { child } = this;
    const previouslyArmed = this.findArmedChild();
    if (!child || child === previouslyArmed) return;
    child.stdin?.write(serializeArguments(this.args));
    killChild(previouslyArmed);
    getProcessState().armedRecoveries.set(getMigrationId(this.args), child);
  }

  /** Kills this operation's child, and also the armed child that an earlier operation may have left. */
  killAll(): void {
    killChild(this.child);
    killChild(this.findArmedChild());
    getProcessState().armedRecoveries.delete(getMigrationId(this.args));
  }

  private findArmedChild(): ChildProcess | undefined {
    return getProcessState().armedRecoveries.get(getMigrationId(this.args));
  }
}

/**
 * Starts a separate child, arms it and closes its pipe, so that it recovers at once and outlives the parent.
 * @returns its pid, or undefined if no process could be started
 */
export async function startRecoveringChild(args: MigrationArgs, caller: Caller): Promise<number | undefined> {
  const { recoveryProgram } = getProcessState();
  if (recoveryProgram === undefined) return undefined;
  const child = spawnChild(recoveryProgram, caller);
  suppressExitWarning(child);
  await new Promise<void>((resolve) => child.stdin?.end(serializeArguments(args), resolve));
  child.unref();
  return child.pid;
}

/** Starts a child, and warns the operator if it ever exits. */
function spawnChild(path: string, caller: Caller): ChildProcess {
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
