/**
 * Lists the services that share a host with a ZooKeeper server, to detect a `stop` or `start` command that ends more than
 * that server, such as `pkill java` or the unit of a shared supervisor.
 */
import type { Host } from "../../../host/contract";
import { defineScript } from "../../../host/script";
import { readSockets } from "../../../host/sockets";

export interface HostProcess {
  readonly pid: number;
  readonly parentPid: number;
  readonly ageSeconds: number;
  /** Distinguishes the process from a later process with the same pid. */
  readonly startTicks: string;
  /** The kernel's name of the process, at most 15 characters. It contains no arguments, so it is safe to print. */
  readonly name: string;
  /** Whether it is a shell, a log pipe or the like. See `is_wrapper_of` in discovery/neighbours.sh. */
  readonly isWrapper: boolean;
}

export const listProcessesScript = defineScript<{ serverPid?: number }>(
  __dirname,
  "scripts/list-processes.sh",
).returning((output) => {
  const wrapperPids = output.all("wrapper");
  return output.all("process").map((line): HostProcess => {
    const [pid = "", parentPid, ageSeconds, startTicks = "", ...name] = line.split(" ");
    return {
      pid: Number(pid),
      parentPid: Number(parentPid),
      ageSeconds: Number(ageSeconds),
      startTicks,
      name: name.join(" ").replace(/[^\w .:+-]/g, "?"),
      isWrapper: wrapperPids.includes(pid),
    };
  });
});

/** @param serverPids the processes that listen on the server's client port */
export async function listNeighbours(host: Host, serverPids: readonly number[]): Promise<HostProcess[]> {
  const [processes, { sockets }] = await Promise.all([
    host.query(listProcessesScript, { serverPid: serverPids[0] }),
    readSockets(host, { states: ["listening"], network: "all", owners: "all" }),
  ]);
  const listeningPids = sockets.flatMap(({ pids }) => pids);
  return selectNeighbours(processes, { serverPids, listeningPids });
}

/** Returns the neighbours that no longer run. A neighbour that its supervisor has restarted was stopped too. */
export async function findStoppedNeighbours(
  host: Host,
  neighbours: readonly HostProcess[],
): Promise<HostProcess[]> {
  const running = await host.query(listProcessesScript, {});
  return neighbours.filter(
    ({ pid, startTicks }) => !running.some((other) => other.pid === pid && other.startTicks === startTicks),
  );
}

/**
 * Other processes that end with a server or a login, or when they are idle: the helpers of a container, SSH sessions, and
 * systemd's user managers and on-demand daemons.
 */
const HELPER_NAME = /^(timeout|docker(-proxy)?|podman|conmon|sshd.*|systemd.*)$/;
/** Supervisors that have one process for each service, and so need not be an ancestor of the server. */
const PER_SERVICE_SUPERVISOR_NAME = /^(runsv|s6-supervise|containerd-shim.*|conmon)$/;
/** A younger process without a listening socket is probably a short job, which may end by itself at any moment. */
const MIN_SERVICE_AGE_SECONDS = 5;

const INIT_PID = 1;

/**
 * Selects the processes that are services: they listen on a TCP port, or their parent is init or a supervisor. Workers,
 * cron jobs and the server's own ancestors and descendants are left out, because they may end for other reasons.
 */
export function selectNeighbours(
  processes: readonly HostProcess[],
  { serverPids, listeningPids }: Record<"serverPids" | "listeningPids", readonly number[]>,
): HostProcess[] {
  const byPid = new Map(processes.map((process) => [process.pid, process]));
  const serverLineage = new Set(serverPids.flatMap((pid) => listLineage(byPid, pid)));
  const isSupervisor = (pid: number) => {
    if (pid === INIT_PID) return true;
    const process = byPid.get(pid);
    if (!process) return false;
    if (PER_SERVICE_SUPERVISOR_NAME.test(process.name)) return true;
    // Any other supervisor is recognized by having started the server.
    return serverLineage.has(pid) && !isHelper(process);
  };
  const isService = ({ pid, parentPid, ageSeconds }: HostProcess) => {
    const listens = listeningPids.includes(pid);
    if (isSupervisor(parentPid)) return listens || ageSeconds >= MIN_SERVICE_AGE_SECONDS;
    // A forked worker inherits the listening socket of its parent.
    return listens && !listeningPids.includes(parentPid);
  };
  const belongsToServer = ({ pid }: HostProcess) =>
    serverLineage.has(pid) || listLineage(byPid, pid).some((ancestor) => serverPids.includes(ancestor));
  return processes.filter((process) => isService(process) && !belongsToServer(process) && !isHelper(process));
}

function isHelper({ isWrapper, name }: HostProcess): boolean {
  return isWrapper || HELPER_NAME.test(name);
}

/** Returns the pids of a process and its ancestors. */
function listLineage(byPid: ReadonlyMap<number, HostProcess>, pid: number): number[] {
  const lineage = new Set<number>();
  let process = byPid.get(pid);
  while (process && !lineage.has(process.pid)) {
    lineage.add(process.pid);
    process = byPid.get(process.parentPid);
  }
  return [...lineage];
}
