/**
 * Inspects every host before ZooKeeper is installed on any, or changed. This file only collects facts, and
 * `check-preflight.ts` evaluates them. A host that cannot be inspected is a fact too, so that one refusal can list the
 * problems of all hosts.
 */
import { listHostNames } from "../../../arguments/hosts";
import {
  CommandFailed,
  getFailureReason,
  HostUnreachable,
  Refusal,
  type Problem,
} from "../../../engine/errors";
import { prefetch } from "../../../engine/observation";
import type { Host } from "../../../host/contract";
import type { Listener } from "../../../host/sockets";
import type { EnsembleArgs } from "../../config/args";
import type { Server } from "../../server/ensemble";
import type { RuntimeContext } from "../definition/runtime";
import { checkInstallDirectories } from "./check-directories";
import { runInspectionScript } from "./inspect-host";
import { inspectInstallation, type HostInstallation } from "./installation";
import { inspectJava, type JavaFacts } from "./java";
import { toObstacleProblems } from "./obstacles";
import {
  findPidsSharingDataDirs,
  findTakenPorts,
  isManagedServer,
  observeForeignZooKeeper,
  type ForeignZooKeeper,
} from "./other-servers";

export type HostFacts = InspectedHost | FailedHost;

interface InspectedHost {
  readonly name: string;
  readonly seen: ObservedHost;
  readonly unreachable?: undefined;
  readonly loginProblems?: undefined;
}

interface FailedHost {
  readonly name: string;
  readonly seen?: undefined;
  /** Why the host could not be inspected. */
  readonly unreachable: string;
  /** The problems with the login, such as a wrong host key, which explain themselves. */
  readonly loginProblems?: readonly Problem[];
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
  /** Whether the wanted release is unpacked on the host already. */
  readonly unpacked: boolean;
  readonly runsSystemd?: boolean;
  /** The path of an unrelated unit file with the same name as the unit that would be installed. */
  readonly otherUnit?: string;
  /** The owner of each existing data path that does not belong to the servers' user. */
  readonly foreignFiles: ReadonlyMap<string, string>;
  /** Problems that make the directories unsafe to give to the servers' user, or unusable for a server. */
  readonly directoryProblems?: readonly Problem[];
  /** Pids of running ZooKeeper servers, other than ours, that keep their data in dataDir or dataLogDir. */
  readonly pidsSharingData?: readonly number[];
  /** An unrelated ZooKeeper server that listens on the client port. */
  readonly otherServer?: ForeignZooKeeper;
}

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
  prefetchLaterReads(host, args);
  const { hasData, obstacles, ...system } = await runInspectionScript(host, args);
  const { installation, otherVersion } = classifyReleases(await inspectInstallation(host, args), args);
  const ownVersions = installation?.versions ?? [];

  const { listeners, java, directoryProblems, pidsSharingData } = system.isRoot
    ? await observeAsRoot(host, args, { ownVersions, hasData })
    : await observeWithoutRoot(host, args);

  const listener = listeners.get(server.endpoint.port);
  const isPortTakenByOthers = listener !== undefined && !isManagedServer(args, listener, ownVersions);
  return {
    ...system,
    ...java,
    installation,
    otherVersion,
    listeners,
    otherServer: isPortTakenByOthers ? await observeForeignZooKeeper(server, listener) : undefined,
    pidsSharingData,
    directoryProblems: [...directoryProblems, ...toObstacleProblems(name, obstacles)],
  };
}

/**
 * Saves round trips by starting these reads together with the first. Their answers are cached, so the later calls of
 * the same functions reuse them. If a later call has other arguments, as during an upgrade, it simply asks the host
 * again.
 */
function prefetchLaterReads(host: Host, args: EnsembleArgs): void {
  for (const read of [inspectInstallation, inspectJava, findTakenPorts, checkInstallDirectories])
    prefetch(() => read(host, args));
}

/** The releases count as ours if this package has worked on the host, or if one has the version that the arguments ask for. */
function classifyReleases(
  releases: HostInstallation,
  { version }: EnsembleArgs,
): Pick<ObservedHost, "installation" | "otherVersion"> {
  const areOurs = releases.isManaged || releases.versions.includes(version);
  return areOurs ? { installation: releases } : { otherVersion: releases.versions[0] };
}

interface HostDetails {
  readonly listeners: ReadonlyMap<number, Listener>;
  readonly java: JavaFacts;
  readonly directoryProblems: readonly Problem[];
  readonly pidsSharingData: readonly number[];
}

/** @param found.ownVersions the releases that this package has configured on the host, the newest first */
async function observeAsRoot(
  host: Host,
  args: EnsembleArgs,
  found: { readonly ownVersions: readonly string[]; readonly hasData: boolean },
): Promise<HostDetails> {
  const { ownVersions, hasData } = found;
  // The check of the directories skips those that the installed zoo.cfg names. Before an upgrade, that file is in the
  // old release.
  const installedArgs = { ...args, version: ownVersions[0] ?? args.version };
  const [listeners, java, directoryProblems, pidsSharingData] = await Promise.all([
    findTakenPorts(host, args),
    inspectJava(host, args),
    checkInstallDirectories(host, installedArgs),
    hasData ? findPidsSharingDataDirs(host, args, ownVersions) : [],
  ]);
  return { listeners, java, directoryProblems, pidsSharingData };
}

/** Only root can see other users' processes and files. Those facts stay empty here, because such a login is refused anyway. */
async function observeWithoutRoot(host: Host, args: EnsembleArgs): Promise<HostDetails> {
  return {
    listeners: new Map(),
    java: await inspectJava(host, args),
    directoryProblems: [],
    pidsSharingData: [],
  };
}
