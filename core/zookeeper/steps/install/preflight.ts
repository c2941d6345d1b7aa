/** Inspects every host before ZooKeeper is installed on any. `check-preflight.ts` evaluates the facts. */
import { listHostNames } from "../../../arguments/hosts";
import { filterConcurrently } from "../../../engine/concurrently";
import {
  CommandFailed,
  getFailureReason,
  HostUnreachable,
  Refusal,
  type Problem,
} from "../../../engine/errors";
import { getKnownValue } from "../../../engine/fact";
import { prefetch, readOnce } from "../../../engine/observation";
import type { Host } from "../../../host/contract";
import { defineScript, splitFirstWord, type ScriptOutput } from "../../../host/script";
import { findPortListeners, type Listener } from "../../../host/sockets";
import { getReleaseDirectory, type EnsembleArgs } from "../../config/args";
import { listClientPorts } from "../../config/client-ports";
import { findAllServerProcesses } from "../../discovery/process";
import { readRunningConfig } from "../../discovery/running-config";
import { NO_LOG_PATTERN } from "../../protocol/files/file-name";
import { getClientPorts } from "../../server/build-ensemble";
import type { Server } from "../../server/ensemble";
import type { RuntimeContext } from "../definition/runtime";
import { checkInstallDirectories } from "./check-directories";
import { inspectInstallation, type HostInstallation } from "./installation";
import { inspectJava, type JavaFacts } from "./java";
import { toObstacleProblems } from "./obstacles";

/** A host has `seen` if it could be inspected, and otherwise the reason in `unreachable`. */
export interface HostFacts {
  readonly name: string;
  readonly unreachable?: string;
  /** The problems with the login, such as a wrong host key, which explain themselves. */
  readonly loginProblems?: readonly Problem[];
  readonly seen?: ObservedHost;
}

export interface ObservedHost extends JavaFacts {
  /** The listening process for each required port that is already in use. */
  readonly listeners: ReadonlyMap<number, Listener>;
  /** Free KiB on the disk of each directory. The directory need not exist yet. */
  readonly freeKiB: ReadonlyMap<string, number>;
  readonly memoryKiB: number;
  /** Host clock minus operator clock. */
  readonly clockOffsetMs: number;
  readonly isRoot: boolean;
  readonly missingTools: readonly string[];
  /** The myid in dataDir. */
  readonly myid?: string;
  /** What this package has installed on the host. Absent if it has never worked there. */
  readonly installation?: HostInstallation;
  /** The version of a release that somebody else has configured for the same dataDir: `3.6.4`. */
  readonly otherVersion?: string;
  readonly unpacked: boolean;
  readonly runsSystemd?: boolean;
  /** The path of an unrelated unit file with the same name as the unit that would be installed. */
  readonly otherUnit?: string;
  /** The owner of each existing data path that does not belong to the servers' user. */
  readonly foreignFiles: ReadonlyMap<string, string>;
  /** Problems that make the directories unsafe to give to the servers' user, or unusable for a server. */
  readonly directories?: readonly Problem[];
  /** Pids of running ZooKeeper servers, other than ours, that keep their data in dataDir or dataLogDir. */
  readonly dataUsers?: readonly number[];
  /** An unrelated ZooKeeper server that listens on the client port, with the number of znodes that it serves. */
  readonly otherServer?: { readonly pid: number; readonly znodes?: number };
}

export const inspectHostScript = defineScript<{
  home: string;
  user: string;
  installDir: string;
  dataDir: string;
  dataLogDir: string;
  logDir: string;
  disablingFilesPattern: string;
}>(__dirname, "scripts/inspect-host.sh").returning(parseInspection);

const checkSharedDataScript = defineScript<{ dataDir: string; dataLogDir: string; args: readonly string[] }>(
  __dirname,
  "scripts/check-shared-data.sh",
).returning((output) => output.has("shared"));

export async function inspectHosts(runtime: RuntimeContext, args: EnsembleArgs): Promise<HostFacts[]> {
  return Promise.all(listHostNames(args.hosts).map((name) => observeHost(runtime, args, name)));
}

async function observeHost(runtime: RuntimeContext, args: EnsembleArgs, name: string): Promise<HostFacts> {
  try {
    return { name, seen: await observeReachableHost(runtime.ensemble("target").server(name), args) };
  } catch (error) {
    if (error instanceof HostUnreachable || error instanceof Refusal || error instanceof CommandFailed) {
      // Drop the generic advice of `ssh-unreachable`, because `install-host-unreachable` gives its own.
      const unreachable = error.failureCause === "unreachable" ? getFailureReason(error) : error.text;
      return { name, unreachable, loginProblems: error.problems };
    }
    throw error;
  }
}

async function observeReachableHost(server: Server, args: EnsembleArgs): Promise<ObservedHost> {
  const { name, host } = server;
  // Start the later reads now, so that they overlap with the first.
  for (const read of [inspectInstallation, inspectJava, findTakenPorts, checkInstallDirectories])
    prefetch(() => read(host, args));
  const { hasData, obstacles, ...system } = await runInspectionScript(host, args);
  const { installation, otherVersion } = classifyReleases(await inspectInstallation(host, args), args);
  const ownVersions = installation?.versions ?? [];

  const { isRoot } = system;
  const [listeners, java, directoryProblems, dataUsers] = await Promise.all([
    // Only root can see which process uses a port, and a login without root is refused first anyway.
    isRoot ? findTakenPorts(host, args) : new Map<number, Listener>(),
    inspectJava(host, args),
    isRoot ? checkInstallDirectories(host, { ...args, version: ownVersions[0] ?? args.version }) : [],
    isRoot && hasData ? findPidsSharingDataDirs(host, args, ownVersions) : [],
  ]);
  const listener = listeners.get(server.endpoint.port);
  const isPortTakenByOthers = listener !== undefined && !isManagedServer(args, listener, ownVersions);
  return {
    ...system,
    ...java,
    installation,
    otherVersion,
    listeners,
    otherServer: isPortTakenByOthers ? await observeForeignZooKeeper(server, listener) : undefined,
    dataUsers,
    directories: [...directoryProblems, ...toObstacleProblems(name, obstacles)],
  };
}

/** The releases count as ours if this package has worked on the host, or if one has the version that the arguments ask for. */
function classifyReleases(
  releases: HostInstallation,
  { version }: EnsembleArgs,
): Pick<ObservedHost, "installation" | "otherVersion"> {
  const areOurs = releases.isManaged || releases.versions.includes(version);
  return areOurs ? { installation: releases } : { otherVersion: releases.versions[0] };
}

/**
 * Runs inspect-host.sh, once for all checks. They share the computed clock offset instead of the script's output,
 * because the host's time means something only together with the time of the request.
 */
function runInspectionScript(host: Host, args: EnsembleArgs) {
  const { runAs: user, installDir, dataDir, dataLogDir, logDir } = args;
  const home = getReleaseDirectory(args);
  const params = {
    home,
    user,
    installDir,
    dataDir,
    dataLogDir,
    logDir,
    disablingFilesPattern: NO_LOG_PATTERN,
  };
  return readOnce(JSON.stringify(["host", host.name, host.address, params]), host, async () => {
    const askedAt = new Date().getTime();
    const { clockMs, ...seen } = await host.query(inspectHostScript, params, {
      ownChannel: true,
      timeoutMs: 60_000,
    });
    return { ...seen, clockOffsetMs: measureClockOffset(clockMs, askedAt, new Date().getTime()) };
  });
}

/** Finds the listener on each of the ensemble's ports that is in use. */
async function findTakenPorts(host: Host, args: EnsembleArgs): Promise<Map<number, Listener>> {
  const taken = await findPortListeners(
    host,
    listRequiredPorts(args).map(([, port]) => port),
  );
  // If several processes share a port, the first is kept.
  return new Map(taken.reverse().map((listener) => [listener.port, listener]));
}

/**
 * Finds other servers that use the ensemble's data directories, even through links or volumes. A process that holds no port
 * counts too: it may be loading that data, and all that it can cause here is a refusal.
 */
async function findPidsSharingDataDirs(
  host: Host,
  args: EnsembleArgs,
  versions: readonly string[],
): Promise<number[]> {
  const processes = await findAllServerProcesses(host);
  const foreignServers = processes.filter((process) => !isManagedServer(args, process, versions));
  const sharing = await filterConcurrently(foreignServers, async (process) => {
    const directories = getKnownValue(await readRunningConfig(host, process))?.directories;
    if (!directories) return false;
    return host.query(checkSharedDataScript, {
      dataDir: args.dataDir,
      dataLogDir: args.dataLogDir,
      args: [directories.dataDir, directories.dataLogDir],
    });
  });
  return sharing.map(({ pid }) => pid);
}

async function observeForeignZooKeeper(
  server: Server,
  listener: Listener,
): Promise<ObservedHost["otherServer"]> {
  if (!listener.args.some((arg) => /^org\.apache\.zookeeper\.server\./.test(arg))) return undefined;
  const answer = await server.status({ quick: true });
  return { pid: listener.pid, znodes: answer.kind === "serving" ? answer.nodeCount : undefined };
}

function parseInspection(output: ScriptOutput) {
  const readPairs = (key: string) => output.all(key).map(splitFirstWord);
  return {
    clockMs: Number(output.first("clock")),
    hasData: output.has("data"),
    obstacles: output.all("obstacle"),
    freeKiB: new Map(readPairs("free").map(([free, dir]) => [dir, Number(free)])),
    memoryKiB: Number(output.first("memory")),
    isRoot: output.first("uid") === "0",
    missingTools: output.all("missing"),
    myid: output.first("myid"),
    unpacked: output.has("unpacked"),
    runsSystemd: output.has("systemd"),
    otherUnit: output.first("unit"),
    foreignFiles: new Map(readPairs("foreign").map(([owner, path]) => [path, owner])),
  };
}

/**
 * Returns the host's clock offset in milliseconds. The host read its clock between our request and its response, so
 * only a time outside that interval is an offset.
 */
function measureClockOffset(clockMs: number, askedAt: number, answeredAt: number): number {
  if (clockMs < askedAt) return clockMs - askedAt;
  if (clockMs > answeredAt) return clockMs - answeredAt;
  return 0;
}

/**
 * Whether a process is the managed server, which is recognized by the path of its configuration.
 * @param versions the releases that are configured on the host
 */
export function isManagedServer(
  args: EnsembleArgs,
  listener: Listener,
  versions: readonly string[] = [],
): boolean {
  const homes = [args.version, ...versions].map((version) => getReleaseDirectory({ ...args, version }));
  const paths = homes.flatMap((home) => [`${home}/bin/../conf/zoo.cfg`, `${home}/conf/zoo.cfg`]);
  return listener.args.some((arg) => paths.includes(arg));
}

/** The ports that the ensemble needs, each with the argument that sets it. */
export function listRequiredPorts(args: EnsembleArgs): [argument: string, port: number][] {
  const clientPorts = getClientPorts(args);
  const ports: [string, number][] = [];
  for (const port of listClientPorts(clientPorts))
    ports.push([port === clientPorts.tls?.securePort ? "zooCfg.secureClientPort" : "clientPort", port]);
  ports.push(["peerPort", args.peerPort], ["electionPort", args.electionPort]);
  if (args.metrics !== false) ports.push(["metrics.port", args.metrics.port]);
  return ports;
}
