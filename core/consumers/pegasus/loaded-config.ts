/**
 * Determines which ensemble a running Pegasus meta server uses. The host is inspected instead of the server, because
 * `/config` reports `hosts_list` only since Pegasus 2.5, and HTTP may be disabled.
 *
 * A connection to either ensemble is conclusive. Without a connection, config.ini decides, unless the file has changed
 * since the process started: a meta reads the file only on start.
 */
import type { Host } from "../../host/contract";
import { joinHostAndPort } from "../../host/host-and-port";
import { defineScript } from "../../host/script";
import { findListeners, listProcessConnections } from "../../host/sockets";
import { isRecoveryEnabled, readZooKeeperSettings } from "./config";
import { classifyHostsList, type Repointing } from "./repointing";

export interface LoadedMetaConfig {
  /**
   * The connect string of the ensemble that the meta is connected to or, without a connection, the list in its file.
   */
  readonly hostsList: string;
  /**
   * False if the meta is connected to neither ensemble and its file has changed, so that it may have loaded a different
   * list.
   */
  readonly isCertain: boolean;
  /** The loaded `recover_from_replica_server`. Undefined if the file has changed since the process started. */
  readonly recover?: boolean;
}

/**
 * Returns the configuration that the meta on this host has loaded, or undefined if no meta runs.
 * @throws HostUnreachable
 */
export async function observeLoadedConfig(
  host: Host,
  port: number,
  repointing: Repointing,
): Promise<LoadedMetaConfig | undefined> {
  const pids = (await findListeners({ host, port })).map(({ pid }) => pid);
  const [pid] = pids;
  if (pid === undefined) return undefined;
  // Read the file before checking its age, so that a modification in between is detected.
  const [config, connections] = await Promise.all([
    host.readFile(repointing.path),
    listProcessConnections(host, pids),
  ]);
  const age = await host.query(compareFileAge, { pid, path: repointing.path });
  if (age === "ended") return undefined;
  const settings = config && readZooKeeperSettings(config);
  const hasLoadedThisFile = settings !== undefined && age === "older";
  const recover = hasLoadedThisFile ? isRecoveryEnabled(settings) : undefined;

  const peers = connections.map(({ peer }) => joinHostAndPort(peer.address, peer.port));
  const connected = await classifyHostsList(host, peers.join(","), repointing);
  if (connected.isFrom) return { hostsList: repointing.originServers, isCertain: true, recover };
  if (connected.isTo) return { hostsList: repointing.destinationServers, isCertain: true, recover };
  return { hostsList: settings?.hostsList ?? "unknown", isCertain: hasLoadedThisFile, recover };
}

/**
 * Whether a file was last changed before a process started (`older`) or since (`newer`), or the process has `ended`.
 */
export const compareFileAge = defineScript<{ pid: number; path: string }>(
  __dirname,
  "scripts/compare-file-age.sh",
).returning(({ stdout }) => stdout.trim() as "older" | "newer" | "ended");
