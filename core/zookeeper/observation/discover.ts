/** Finds on the hosts what the user need not write: ports, folders, supervisors, settings. `complete.ts` adds it to the arguments. */
import { ifReachable } from "../../engine/errors";
import { attempt, ifKnown, known } from "../../engine/fact";
import type { Host } from "../../host/contract";
import { listenersOn, type Listener } from "../../host/sockets";
import { DEFAULT_CLIENT_PORT, type WrittenExisting } from "../config/args";
import { completeExisting, type FoundExisting } from "../discovery/complete";
import { readMyid } from "../server/disable";
import { allServersOn, mayBeZooKeeper } from "../discovery/process";
import { readRunningConfig, trimSlash, type RunningConfig } from "../discovery/running-config";
import { supervisorOf } from "../discovery/supervisor";
import type { Ensemble } from "../server/ensemble";
import { ensembleOf } from "../server/ensemble-of";
import { allPortsOf, clientPortsIn, type ClientPorts } from "../config/client-ports";
import type { Supervisor } from "../config/supervisor-schema";

/** What the user has said about the server that is meant. */
export type Hints = Pick<WrittenExisting, "clientPort" | "dataDir">;

export interface RunningServer extends ClientPorts {
  /** Short name of its host. */
  readonly name: string;
  readonly process: Listener;
  readonly config: RunningConfig;
  readonly myid?: string;
  readonly supervisor?: Supervisor;
}

/**
 * The server of that host. What is found here is only a claim, like an argument: the preflight checks compare it with
 * every server, and refuse one that they cannot see.
 * @returns undefined if none runs, if it cannot be seen, or if the hints fit several
 * @throws HostUnreachable
 */
export async function findServer(host: Host, hints: Hints): Promise<RunningServer | undefined> {
  const found = await attempt("its servers", serversOn(host, hints.clientPort).then(known));
  const server = choose(ifKnown(found) ?? [], hints);
  return server && { ...server, supervisor: ifKnown(await supervisorOf(host, server.process.pid)) };
}

async function serversOn(host: Host, port: number | undefined): Promise<RunningServer[]> {
  // A program may wrap the server in a main class of its own.
  const [byClass, byPort] = await Promise.all([
    allServersOn(host),
    listenersOn({ host, port: port ?? DEFAULT_CLIENT_PORT }),
  ]);
  const all = [...byClass, ...byPort.filter(mayBeZooKeeper)];
  const each = [...new Map(all.map((one) => [one.pid, one])).values()].map(async (process) => {
    const config = ifKnown(await readRunningConfig(host, process));
    const myid = config && (await readMyid(host, config.folders.dataDir));
    const ports = config && clientPortsIn(config.entries, myid);
    return config && ports ? [{ name: host.name, process, config, ...ports, myid }] : [];
  });
  return (await Promise.all(each)).flat();
}

function choose(all: readonly RunningServer[], { clientPort, dataDir }: Hints): RunningServer | undefined {
  const only = (some: readonly RunningServer[]) =>
    new Set(some.map(({ config }) => config.folders.dataDir)).size === 1 ? some[0] : undefined;
  const on = (port: number) => all.filter((one) => allPortsOf(one).includes(port));
  if (dataDir === undefined) return only(clientPort === undefined ? all : on(clientPort));
  const inFolder = (one: RunningServer) => one.config.folders.dataDir === trimSlash(dataDir);
  const listening = on(clientPort ?? DEFAULT_CLIENT_PORT);
  // One with another folder is taken too, so that the checks name the wrong argument.
  if (listening.length > 0 || clientPort !== undefined) return listening.find(inFolder) ?? only(listening);
  return all.find(inFolder);
}

/**
 * Hosts that cannot be reached are left out.
 * @param earlier an earlier result, which is used only for what stopped servers cannot show
 */
export async function discoverExisting(
  hosts: readonly Host[],
  hints: Hints,
  earlier: FoundExisting = {},
): Promise<FoundExisting> {
  const each = await Promise.all(hosts.map((host) => ifReachable(findServer(host, hints))));
  const running = each.flatMap((one) => one ?? []);
  const [first] = running;
  if (!first) return earlier;
  const { dataDir, dataLogDir } = first.config.folders;
  // A member that is stopped shows no supervisor. If all others have the same, it has that too: `check-commands.ts` asks.
  const isShared = new Set(running.map(({ supervisor }) => JSON.stringify(supervisor))).size === 1;
  const supervisors = hosts.flatMap(({ name }, at) => {
    const { supervisor } = each[at] ?? (isShared ? first : { supervisor: earlier.supervisors?.[name] });
    return supervisor ? [[name, supervisor] as const] : [];
  });
  return {
    clientPort: first.clientPort,
    ...(first.tls && { tls: first.tls }),
    dataDir,
    ...(dataLogDir !== dataDir && { dataLogDir }),
    ...(running.some(({ config }) => config.container) && { inContainers: true }),
    supervisors: Object.fromEntries(supervisors),
  };
}

/** An ensemble that is only looked at, and so needs no commands. */
export function lookedAt(
  place: Pick<WrittenExisting, "hosts" | "clientPort">,
  found: FoundExisting,
): Ensemble {
  return ensembleOf("source", completeExisting({ ...place, start: "false", stop: "false" }, found));
}
