/** Finds the ZooKeeper server that runs on one host, with its configuration and its supervisor. `discover.ts` combines the hosts. */
import { ask, assumeIfUnknown } from "../../engine/ask";
import { getKnownValue, knownFact, tryObserve } from "../../engine/fact";
import { groupBy } from "../../engine/group-by";
import { prefetch } from "../../engine/observation";
import type { Host } from "../../host/contract";
import { findListeners, type Listener } from "../../host/sockets";
import { DEFAULT_CLIENT_PORT, getWrittenCommand, type WrittenExisting } from "../config/args";
import { listClientPorts, parseClientPorts, type ClientPorts } from "../config/client-ports";
import type { Supervisor } from "../config/supervisor-schema";
import type { Unsupervised } from "../discovery/discovered-values";
import { proposeScriptCommands } from "../discovery/launch-script";
import {
  canBeZooKeeper,
  findAllServerProcesses,
  isSameServer,
  type ServerCandidate,
} from "../discovery/process";
import { readRunningConfig, trimTrailingSlash, type RunningConfig } from "../discovery/running-config";
import { findSupervision } from "../discovery/supervisor";
import { readMyid } from "../server/disable";

/** Arguments that select one server if a host runs several, and the commands that need not be discovered. */
export type DiscoveryHints = Pick<
  WrittenExisting,
  "clientPort" | "dataDir" | "dataLogDir" | "start" | "stop"
>;

export interface RunningServer extends ClientPorts {
  /** Short name of the server's host. */
  readonly name: string;
  readonly process: Listener;
  readonly config: RunningConfig;
  readonly myid?: string;
  readonly supervisor?: Supervisor;
  /** Set if there is no supervisor, and the hints lack a command. */
  readonly unsupervised?: Unsupervised;
}

/**
 * Finds the ZooKeeper server that runs on a host. The result is trusted no more than an argument: the preflight checks
 * compare it with every server, and refuse a server that they cannot inspect.
 *
 * A process counts only if it holds a client port that its configuration names. A server holds its port even during an
 * election, while a cutover has suspended it, and while a firewall rule keeps clients out.
 * One that has yet to bind its port is treated like a stopped member.
 *
 * @returns undefined if no server runs, if the server cannot be inspected, or if the hints match several
 * @throws HostUnreachable
 */
export async function findServer(host: Host, hints: DiscoveryHints): Promise<RunningServer | undefined> {
  const running = await tryObserve("its servers", listRunningServers(host, hints).then(knownFact));
  const server = chooseServerByHints(getKnownValue(running) ?? [], hints);
  if (!server) return undefined;
  const { supervisor, obstacle } = await findSupervision(host, server.process);
  if (supervisor.state === "known") return { ...server, supervisor: supervisor.value };
  if (hasWrittenCommands(hints, host.name)) return server;
  // Commands that call zkServer.sh are proposed only if there is certainly no supervisor, because they would bypass
  // one.
  if (obstacle !== undefined || supervisor.state === "unknown")
    return { ...server, unsupervised: { obstacle } };
  const proposal = await ask(proposeScriptCommands(host, server.process, server.config));
  return { ...server, unsupervised: { proposal: assumeIfUnknown(proposal, undefined) } };
}

/** Whether the user has written both commands for this host. */
export function hasWrittenCommands({ start, stop }: DiscoveryHints, host: string): boolean {
  return Boolean(getWrittenCommand(start, host) && getWrittenCommand(stop, host));
}

async function listRunningServers(
  host: Host,
  { clientPort: port, dataDir, dataLogDir }: DiscoveryHints,
): Promise<RunningServer[]> {
  const expected = dataDir === undefined ? undefined : { dataDir, dataLogDir: dataLogDir ?? dataDir };
  if (expected) prefetch(() => readMyid(host, expected.dataDir));
  const candidates = await listListeningCandidates(host, port);
  const inspected = await Promise.all(
    candidates.map((candidate) => inspectCandidate(host, candidate, expected)),
  );
  const servers = inspected.filter((server) => server !== undefined);
  return servers.filter((server) => !isShadowedByHostServer(server, servers));
}

/** @returns undefined unless the process listens on a client port that its configuration names */
async function inspectCandidate(
  host: Host,
  { ports: listeningPorts, ...process }: ServerCandidate,
  expected: RunningConfig["directories"] | undefined,
): Promise<RunningServer | undefined> {
  prefetch(() => findSupervision(host, process));
  const config = getKnownValue(await readRunningConfig(host, process, expected));
  if (!config) return undefined;
  const myid = await readMyid(host, config.directories.dataDir);
  const clientPorts = parseClientPorts(config.entries, myid);
  if (!clientPorts) return undefined;
  const holdsClientPort = listClientPorts(clientPorts).some((port) => listeningPorts.includes(port));
  return holdsClientPort ? { name: host.name, process, config, ...clientPorts, myid } : undefined;
}

/** Searches by port as well as by main class, because a program may wrap the server in a main class of its own. */
async function listListeningCandidates(host: Host, port = DEFAULT_CLIENT_PORT): Promise<ServerCandidate[]> {
  const [byClass, byPort] = await Promise.all([findAllServerProcesses(host), findListeners({ host, port })]);
  const candidates = [
    ...byClass.filter(({ ports }) => ports.length > 0),
    ...byPort.filter(canBeZooKeeper).map((listener) => ({ ...listener, ports: [port] })),
  ];
  return groupBy(candidates, ({ pid }) => pid).map(([candidate]) => candidate);
}

/**
 * Whether this is a server in a container whose port is held by a server on the host itself. It then cannot be the real
 * one, whose port would have to be published on the host under the same number. It may be an impostor, because any user
 * can create a network namespace and listen on any port there.
 */
function isShadowedByHostServer(
  { config, clientPort }: RunningServer,
  servers: readonly RunningServer[],
): boolean {
  if (!config.container) return false;
  return servers.some((rival) => !rival.config.container && listClientPorts(rival).includes(clientPort));
}

/**
 * | hints          | candidates                                                                            |
 * | -------------- | ------------------------------------------------------------------------------------- |
 * | none           | all servers                                                                           |
 * | `clientPort`   | those on that port                                                                    |
 * | both           | those on that port, preferably with that `dataDir`                                    |
 * | `dataDir`      | likewise for the default port. If no server has that port, those with that `dataDir`  |
 */
function chooseServerByHints(
  servers: readonly RunningServer[],
  { clientPort, dataDir }: DiscoveryHints,
): RunningServer | undefined {
  const port = clientPort ?? DEFAULT_CLIENT_PORT;
  const onPort = servers.filter((server) => listClientPorts(server).includes(port));
  if (dataDir === undefined) return pickOnlyServer(clientPort === undefined ? servers : onPort);

  const hasDataDir = (server: RunningServer) =>
    server.config.directories.dataDir === trimTrailingSlash(dataDir);
  if (clientPort === undefined && onPort.length === 0) return pickOnlyServer(servers.filter(hasDataDir));
  // A server with a different `dataDir` is accepted too, so that the preflight checks can name the wrong argument.
  return pickOnlyServer(onPort.filter(hasDataDir)) ?? pickOnlyServer(onPort);
}

/**
 * Returns undefined if there are several servers. Even two that name the same `dataDir` count as two, because any user
 * can copy a zoo.cfg.
 */
function pickOnlyServer([first, ...others]: readonly RunningServer[]): RunningServer | undefined {
  return first && others.every(({ process }) => isSameServer(first.process, process)) ? first : undefined;
}
