/**
 * Inspects processes through /proc, in a way that is safe against pid reuse, and kills the processes that the lab
 * started.
 */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";

/**
 * Returns the start time, which together with the pid identifies a process despite pid reuse. Undefined if the process
 * is gone or a zombie.
 */
export function readProcessStartTime(pid: number): string | undefined {
  const fields = readStatFields(pid);
  return fields?.[0] === "Z" || fields?.[0] === "X" ? undefined : fields?.[19];
}

/**
 * Kills every process of a session (setsid) that we started, even in other process groups.
 * @param leader pid of the process that began the session
 */
export function killProcessSession(leader: number): void {
  for (const pid of listSessionPids(leader)) tryOrUndefined(() => process.kill(pid, "SIGKILL"));
}

export function listSessionPids(leader: number): number[] {
  return listAllPids().filter((pid) => readSessionId(pid) === leader);
}

export interface RunningProcess {
  readonly pid: number;
  /** The process's command line. */
  readonly line: string;
}

/** All processes on this machine, by their PID namespace. */
export function groupProcessesByNamespace(): Map<string, RunningProcess[]> {
  const byNamespace = new Map<string, RunningProcess[]>();
  for (const pid of listAllPids()) {
    const namespace = readPidNamespace(pid);
    const line = readCommandLine(pid);
    if (namespace && line) byNamespace.getOrInsert(namespace, []).push({ pid, line });
  }
  return byNamespace;
}

export function listChildPids(parent: number): number[] {
  return listAllPids().filter((pid) => readParentPid(pid) === parent);
}

function readParentPid(pid: number): number {
  return Number(readStatFields(pid)?.[1]);
}

/** Returns an identifier such as `pid:[4026532201]`, or undefined if the process is gone. */
export function readPidNamespace(pid: number): string | undefined {
  return tryOrUndefined(() => readlinkSync(`/proc/${pid}/ns/pid`));
}

/** The arguments of the process, with a space after each. Empty if the process is gone or a zombie. */
export function readCommandLine(pid: number): string {
  return readTextOrEmpty(`/proc/${pid}/cmdline`).replaceAll("\0", " ");
}

/** The pids of all processes on this machine, including those on the labs' hosts. */
export function listAllPids(): number[] {
  return readdirSync("/proc").map(Number).filter(Number.isInteger);
}

export function readTextOrEmpty(file: string): string {
  return tryOrUndefined(() => readFileSync(file, "utf8")) ?? "";
}

/** Returns undefined if `action` throws. Needed for /proc, where a process may exit or close a file at any moment. */
export function tryOrUndefined<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch {
    return undefined;
  }
}

function readSessionId(pid: number): number | undefined {
  const session = readStatFields(pid)?.[3];
  return session === undefined ? undefined : Number(session);
}

/**
 * The fields of /proc/PID/stat after the command name: state, parent, group, session, … Undefined if the process is
 * gone.
 */
function readStatFields(pid: number): readonly string[] | undefined {
  const stat = readTextOrEmpty(`/proc/${pid}/stat`);
  return stat === "" ? undefined : stat.slice(stat.lastIndexOf(")") + 2).split(" ");
}
