/**
 * Finds out which ensemble the process of a meta server works with. We ask its host and not the server: `/config` knows
 * `hosts_list` only since Pegasus 2.5, and the HTTP server may be off.
 *
 * A connection to one of the two ensembles settles it. Without one, config.ini does, unless it has changed since the
 * process began. A meta reads that file only when it starts.
 */
import type { Host } from "../../host/contract";
import { defineScript } from "../../host/script";
import { connectionsOfProcesses, listenersOn } from "../../host/sockets";
import { isRecoveryEnabled, readSettings } from "./config";
import { sidesInList } from "./users-config";

/** A meta server, and the two ensembles that it may work with, each as `10.0.0.1:2181,10.0.0.2:2181`. */
export interface MetaBetween {
  readonly port: number;
  /** Path of config.ini. */
  readonly path: string;
  readonly servers: string;
  readonly left: string;
}

export interface Loaded {
  /** The ensemble that it is connected to. If there is none, what its file says. */
  readonly hostsList: string;
  /** False if it is connected to neither ensemble, and its file has changed. It may then have loaded another list. */
  readonly isCertain: boolean;
  /** Its `recover_from_replica_server`. Undefined if its file has changed since it began. */
  readonly recover?: boolean;
}

/** Undefined if no meta runs. @throws HostUnreachable */
export async function observeLoaded(host: Host, meta: MetaBetween): Promise<Loaded | undefined> {
  const pids = (await listenersOn({ host, port: meta.port })).map(({ pid }) => pid);
  const [pid] = pids;
  if (pid === undefined) return undefined;
  // The file is read before its age, so that a change in between counts as a change.
  const [config, connections] = await Promise.all([
    host.readFile(meta.path),
    connectionsOfProcesses(host, pids),
  ]);
  const age = await host.query(compareFileAge, { pid, path: meta.path });
  if (age === "ended") return undefined;
  const file = config && readSettings(config);
  const recover = file && age === "older" ? isRecoveryEnabled(file) : undefined;
  const peers = connections.map(({ peer }) => `${peer.address}:${peer.port}`);
  const { isTo, isFrom } = await sidesInList(host, peers.join(","), meta);
  if (isTo || isFrom) return { hostsList: isFrom ? meta.left : meta.servers, isCertain: true, recover };
  return { hostsList: file?.hostsList ?? "unknown", isCertain: recover !== undefined, recover };
}

export const compareFileAge = defineScript<{ pid: number; path: string }>(
  __dirname,
  "scripts/compare-file-age.sh",
).returning(({ stdout }) => stdout.trim() as "older" | "newer" | "ended");
