/**
 * Discovers ports, directories, supervisors and settings on the hosts, so that the user need not declare them.
 * `complete.ts` merges the result into the arguments.
 */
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

/** Arguments that select one server if a host runs several. */
export type Hints = Pick<WrittenExisting, "clientPort" | "dataDir">;

export interface RunningServer extends ClientPorts {
  /** Short name of the server's host. */
  readonly name: string;
  readonly process: Listener;
  readonly config: RunningConfig;
  readonly myid?: string;
  readonly supervisor?: Supervisor;
}

/**
 * Finds the ZooKeeper server that runs on a host. The result is trusted no more than an argument: the preflight checks
 * compare it with every server, and refuse a server that they cannot inspect.
 *
 * @returns undefined if no server runs, if the server cannot be inspected, or if the hints match several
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
  const each = [...new Map(all.map((listener) => [listener.pid, listener])).values()].map(async (process) => {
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
  const on = (port: number) => all.filter((server) => allPortsOf(server).includes(port));
  if (dataDir === undefined) return only(clientPort === undefined ? all : on(clientPort));
  const inFolder = (server: RunningServer) => server.config.folders.dataDir === trimSlash(dataDir);
  const listening = on(clientPort ?? DEFAULT_CLIENT_PORT);
  // A server with a different `dataDir` is accepted too, so that the preflight checks can name the wrong argument.
  if (listening.length > 0 || clientPort !== undefined) return listening.find(inFolder) ?? only(listening);
  return all.find(inFolder);
}

/**
 * Discovers the settings of an existing ensemble, skipping unreachable hosts.
 * @param earlier a previous result, used only for facts that stopped servers cannot provide
 */
export async function discoverExisting(
  hosts: readonly Host[],
  hints: Hints,
  earlier: FoundExisting = {},
): Promise<FoundExisting> {
  const each = await Promise.all(hosts.map((host) => ifReachable(findServer(host, hints))));
  const running = each.flatMap((server) => server ?? []);
  const [first] = running;
  if (!first) return earlier;
  const { dataDir, dataLogDir } = first.config.folders;
  // A stopped member shows no supervisor, so it is assumed to have the one that all running members share.
  // `check-commands.ts` verifies the assumption.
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

/** Builds an ensemble that is only observed, and therefore needs no start or stop command. */
export function lookedAt(
  place: Pick<WrittenExisting, "hosts" | "clientPort">,
  found: FoundExisting,
): Ensemble {
  return ensembleOf("source", completeExisting({ ...place, start: "false", stop: "false" }, found));
}
