/**
 * Finds what would compete with a managed server on its host: processes that listen on its ports, and other ZooKeeper
 * servers that use its data directories. `preflight.ts` collects these facts before an installation. Only root can see
 * them.
 */
import { filterConcurrently } from "../../../engine/concurrently";
import { getKnownValue } from "../../../engine/fact";
import type { Host } from "../../../host/contract";
import { defineScript } from "../../../host/script";
import { findPortListeners, type Listener } from "../../../host/sockets";
import { getReleaseDirectory, type EnsembleArgs } from "../../config/args";
import { listClientPorts } from "../../config/client-ports";
import { findAllServerProcesses } from "../../discovery/process";
import { readRunningConfig } from "../../discovery/running-config";
import { getClientPorts } from "../../server/build-ensemble";
import type { Server } from "../../server/ensemble";

/** Finds the listener on each of the ensemble's ports that is in use. */
export async function findTakenPorts(host: Host, args: EnsembleArgs): Promise<Map<number, Listener>> {
  const taken = await findPortListeners(
    host,
    listRequiredPorts(args).map(([, port]) => port),
  );
  // If several processes share a port, the first is kept.
  return new Map(taken.reverse().map((listener) => [listener.port, listener]));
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

/**
 * Finds other servers that use the ensemble's data directories, even through links or volumes. A process that holds no port
 * counts too: it may be loading that data, and all that it can cause here is a refusal.
 */
export async function findPidsSharingDataDirs(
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

const checkSharedDataScript = defineScript<{ dataDir: string; dataLogDir: string; args: readonly string[] }>(
  __dirname,
  "scripts/check-shared-data.sh",
).returning((output) => output.has("shared"));

export interface ForeignZooKeeper {
  readonly pid: number;
  /** The number of znodes that it serves. Absent if it does not serve. */
  readonly znodes?: number;
}

/** @returns undefined if the process that listens on the server's client port is no ZooKeeper server */
export async function observeForeignZooKeeper(
  server: Server,
  listener: Listener,
): Promise<ForeignZooKeeper | undefined> {
  if (!listener.args.some((arg) => /^org\.apache\.zookeeper\.server\./.test(arg))) return undefined;
  const answer = await server.status({ quick: true });
  return { pid: listener.pid, znodes: answer.kind === "serving" ? answer.nodeCount : undefined };
}

/**
 * Whether a process is the managed server, which is recognized by the path of its configuration.
 * @param versions the releases that are configured on the host
 */
export function isManagedServer(
  args: EnsembleArgs,
  process: Pick<Listener, "args">,
  versions: readonly string[] = [],
): boolean {
  const homes = [args.version, ...versions].map((version) => getReleaseDirectory({ ...args, version }));
  const paths = homes.flatMap((home) => [`${home}/bin/../conf/zoo.cfg`, `${home}/conf/zoo.cfg`]);
  return process.args.some((arg) => paths.includes(arg));
}
