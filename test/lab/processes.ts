/**
 * Inspects processes through /proc, in a way that is safe against pid reuse, and kills the processes that the lab
 * started.
 */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";

/**
 * Returns the start time, which together with the pid identifies a process despite pid reuse. Undefined if the process
 * is gone or a zombie.
 */
export function startTime(pid: number): string | undefined {
  const fields = statOf(pid);
  return fields?.[0] === "Z" || fields?.[0] === "X" ? undefined : fields?.[19];
}

/**
 * Kills every process of a session (setsid) that we started, even in other process groups.
 * @param leader pid of the process that began the session
 */
export function endSession(leader: number): void {
  for (const pid of sessionMembers(leader)) unlessGone(() => process.kill(pid, "SIGKILL"));
}

export function sessionMembers(leader: number): number[] {
  return everyPid().filter((pid) => sessionOf(pid) === leader);
}

export interface Running {
  readonly pid: number;
  /** The process's command line. */
  readonly line: string;
}

/** All processes on this machine, by their PID namespace. */
export function runningIn(): Map<string, Running[]> {
  const byNamespace = new Map<string, Running[]>();
  for (const pid of everyPid()) {
    const namespace = pidNamespaceOf(pid);
    const line = commandLineOf(pid);
    if (namespace && line) byNamespace.set(namespace, [...(byNamespace.get(namespace) ?? []), { pid, line }]);
  }
  return byNamespace;
}

/** Returns the command lines of the process's parent and children. */
export function relativesOf(pid: number): { readonly parent: string; readonly children: readonly string[] } {
  const parentOf = (one: number) => Number(statOf(one)?.[1]);
  const children = everyPid().filter((one) => parentOf(one) === pid);
  return { parent: commandLineOf(parentOf(pid)), children: children.map(commandLineOf) };
}

/** Returns an identifier such as `pid:[4026532201]`, or undefined if the process is gone. */
export function pidNamespaceOf(pid: number): string | undefined {
  return unlessGone(() => readlinkSync(`/proc/${pid}/ns/pid`));
}

/** The arguments of the process, with a space after each. Empty if the process is gone or a zombie. */
export function commandLineOf(pid: number): string {
  return readText(`/proc/${pid}/cmdline`).replaceAll("\0", " ");
}

/** The pids of all processes on this machine, including those on the labs' hosts. */
export function everyPid(): number[] {
  return readdirSync("/proc").map(Number).filter(Number.isInteger);
}

export function readText(file: string): string {
  return unlessGone(() => readFileSync(file, "utf8")) ?? "";
}

/** Returns undefined if `action` throws. Needed for /proc, where a process may exit or close a file at any moment. */
export function unlessGone<T>(act: () => T): T | undefined {
  try {
    return act();
  } catch {
    return undefined;
  }
}

function sessionOf(pid: number): number | undefined {
  const session = statOf(pid)?.[3];
  return session === undefined ? undefined : Number(session);
}

/**
 * The fields of /proc/PID/stat after the command name: state, parent, group, session, … Undefined if the process is
 * gone.
 */
function statOf(pid: number): readonly string[] | undefined {
  const stat = readText(`/proc/${pid}/stat`);
  return stat === "" ? undefined : stat.slice(stat.lastIndexOf(")") + 2).split(" ");
}
